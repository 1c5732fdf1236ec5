package doctor

import (
	"fmt"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/problem"
)

// StandingFinding returns the finding of a machine that is, or may be, a clone of the member called name. It is the
// machine's only finding, because the machine knows nothing else of the cluster.
func StandingFinding(standing, name string) api.Finding {
	if standing == api.StandingWaiting {
		return problem.SelfIsClone.New(name, api.Finding{
			Cause: fmt.Sprintf("This machine has the disk of %s, and may be a copy. It takes no part in the cluster "+
				"until the other hosts have answered it for a minute without hearing %[1]s.", name),
			Advice: fmt.Sprintf("If %s is gone for good, or was this machine, `minictl cluster claim` ends the wait.", name),
		})
	}
	return problem.SelfIsClone.New(name, api.Finding{
		Cure:  "minictl cluster leave",
		Cause: fmt.Sprintf("This machine is a copy of %s, and takes no part in the cluster.", name),
		Advice: fmt.Sprintf("If %s is gone for good, `minictl cluster claim` puts this machine in its place. "+
			"Otherwise make it a host of its own; that does not affect %[1]s.", name),
	})
}
