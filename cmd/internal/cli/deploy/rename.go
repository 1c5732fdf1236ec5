package deploy

import (
	"github.com/minictl/minictl/cmd/internal/cli/composefile"
	"github.com/minictl/minictl/cmd/internal/pkg/mounts"
)

// renameConflicts lists the services that would run beside their former selves.
func renameConflicts(s *stackState, app *composefile.Application, orphans []string) (out []string) {
	for _, want := range app.Services {
		for _, name := range orphans {
			if err := mounts.CheckRename(s.service(name).Spec, want.Spec); err != nil && s.service(want.Spec.Name) == nil {
				out = append(out, err.Error())
			}
		}
	}
	return out
}
