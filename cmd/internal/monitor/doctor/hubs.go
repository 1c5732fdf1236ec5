package doctor

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/problem"
	"github.com/minictl/minictl/cmd/internal/pkg/plural"
)

// allows reports whether the hubs of the network of one of From's endpoints let the two containers reach each other.
func (tr Trace) allows(on Endpoint) bool {
	isItself := tr.From.Name == tr.To.Name && tr.From.Host == tr.To.Host
	return isItself || on.Hubs.Allow(tr.From.Stack, tr.To.Stack)
}

// checkHubs returns a finding if the containers share a network whose hubs keep them apart. The finding has no Undo, so that --fix
// does not open the network.
func (tr Trace) checkHubs() []api.Finding {
	for _, on := range tr.From.Endpoints {
		isShared := slices.ContainsFunc(tr.To.Endpoints, func(other Endpoint) bool { return other.ID == on.ID })
		if !isShared || tr.allows(on) {
			continue
		}

		hubs := list(slices.Clone(on.Hubs))
		advice, cure := "lets everything on "+on.Network+" reach each other", "--hub-rm "+strings.Join(on.Hubs, ",")
		if stack := cmp.Or(tr.To.Stack, tr.From.Stack); stack != "" { // this keeps the others apart
			advice, cure = "opens "+stack+" to all stacks on "+on.Network, "--hub "+stack
		}
		return []api.Finding{problem.NetworkHub.New(on.Network, api.Finding{
			Hosts: concerned(tr.From.Host, []string{tr.To.Host}),
			Cause: fmt.Sprintf("Network %s has the %s %s, so %s and %s exchange traffic and names there only with %[3]s.",
				on.Network, plural.Choose(on.Hubs, "hub", "hubs"), hubs, tr.From.withStack(), tr.To.withStack()),
			Advice: "To connect only these two, put them on a second network. The command " + advice + ".",
			Cure:   "minictl network update " + cure + " " + on.Network,
		})}
	}
	return nil
}

// withStack names a container's stack, or the container if it has none.
func (c Container) withStack() string {
	if c.Stack == "" {
		return c.Name + ", which is in no stack,"
	}
	return "the stack " + c.Stack
}
