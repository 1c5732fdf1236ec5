package overview

import (
	"slices"

	"github.com/minictl/minictl/cmd/internal/api"
)

// withPreviewsAsNotes lowers the findings about previews to notes. A broken pull request is no problem of the cluster, and sends no alert.
func (v View) withPreviewsAsNotes(findings []api.Finding) []api.Finding {
	findings = slices.Clone(findings)
	for i, f := range findings {
		isOfPreview := slices.ContainsFunc(v.Services, func(s Service) bool { return s.Temporary && (s.Name == f.Service || s.Stack == f.Stack) })
		if isOfPreview {
			findings[i].Severity = api.SeverityNote
		}
	}
	return findings
}
