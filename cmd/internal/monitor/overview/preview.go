package overview

import (
	"slices"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/problem"
)

// withPreviewsAsNotes lowers the findings about previews to notes. A broken pull request is no problem of the cluster, and sends no alert.
func (v View) withPreviewsAsNotes(findings []api.Finding) []api.Finding {
	findings = slices.Clone(findings)
	for i, f := range findings {
		isOfSite := problem.IsAny(f, problem.NoCertificate, problem.CertificateExpires, problem.DNSTooDeep)
		if v.isPreview(f.Stack, f.Service) || isOfSite && v.servesOnlyPreviews(f.Subject) {
			findings[i].Severity = api.SeverityNote
		}
	}
	return findings
}

// isPreview reports whether a stack is a preview, or a service is part of one. Either name may be empty.
func (v View) isPreview(stack, service string) bool {
	return slices.ContainsFunc(v.Services, func(s Service) bool { return s.Temporary && (s.Name == service || s.Stack == stack) })
}

// servesOnlyPreviews reports whether all routes from a site's name lead to previews.
func (v View) servesOnlyPreviews(host string) bool {
	return !slices.ContainsFunc(v.Routes, func(r api.RouteStatus) bool { return r.Host == host && !v.isPreview(r.Stack, r.Service) })
}
