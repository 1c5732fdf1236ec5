package deploy

import (
	"github.com/minictl/minictl/cmd/internal/cli/composefile"
	"github.com/minictl/minictl/cmd/internal/pkg/mounts"
)

// renameConflicts returns a message for each new service that looks like a renamed orphan. An orphan is a service of
// the stack that the compose files no longer define. Without --prune the orphan keeps running, so both services would
// write to the same data.
func renameConflicts(stack *stackState, app *composefile.Application, orphans []string) (conflicts []string) {
	for _, service := range app.Services {
		if stack.service(service.Spec.Name) != nil {
			continue
		}
		for _, orphan := range orphans {
			if err := mounts.CheckRename(stack.service(orphan).Spec, service.Spec); err != nil {
				conflicts = append(conflicts, err.Error())
			}
		}
	}
	return conflicts
}
