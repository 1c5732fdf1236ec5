package deploy

import (
	"slices"

	"github.com/minictl/minictl/cmd/internal/cli/composefile"
	"github.com/minictl/minictl/cmd/internal/pkg/xslices"
)

// completeSource adds to the request's source what only the finished translation knows. Call it after reportSkippedServices.
func (a *deployAttempt) completeSource() {
	source := a.source
	source.Inputs = slices.Clone(source.Inputs)
	composefile.AddInputs(&source, a.app.Inputs(a.request.Spec.Services)...)
	composefile.AddInputs(&source, a.excludedInputs...)

	unapplied := slices.Concat(a.differing, a.orphans)
	for name := range a.project.Options().Scale {
		unapplied = append(unapplied, a.project.FullName(name))
	}
	for _, service := range a.request.Spec.Services {
		if a.limits.NoRecreate && a.stack.service(service.Spec.Name) != nil {
			unapplied = append(unapplied, service.Spec.Name)
		}
	}
	source.Unapplied = xslices.SortedUnique(unapplied)
	a.request.Source = &source
}
