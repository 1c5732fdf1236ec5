package roles

import (
	"fmt"

	"github.com/containerd/errdefs"

	"github.com/minictl/minictl/cluster/data/node"
	"github.com/minictl/minictl/cluster/data/statedir"
)

// ErrLastManager refuses a demotion that would leave no manager.
var ErrLastManager = errdefs.ErrFailedPrecondition.WithMessage(
	"attempting to demote the last manager of the swarm: promote another host first")

// checkChange returns an error if the node with the given ID must not get the role. state is this host's.
func checkChange(nodes map[node.ID]node.Node, id node.ID, role node.Role, state statedir.State) error {
	if role != node.Manager && role != node.Worker {
		return errdefs.ErrInvalidArgument.WithMessage(fmt.Sprintf("invalid role %q: want manager or worker", role))
	}
	target, found := nodes[id]
	if !found {
		return errdefs.ErrNotFound.WithMessage(fmt.Sprintf("node %s not found", id))
	}

	switch {
	case role == node.Manager && target.IsWorker():
		return checkPromotion(target, state)
	case role == node.Worker && !target.IsWorker():
		return checkDemotion(nodes, target, state)
	default:
		return nil // the node's access to the store stays the same
	}
}

func checkPromotion(target node.Node, state statedir.State) error {
	if externalStore := state.Store; externalStore != "" {
		return refuse("%s needs the store's credentials to be a manager: run `minictl cluster leave` on it, "+
			"and start its daemon with --cluster-store %s", target.Name, externalStore)
	}
	return nil
}

func checkDemotion(nodes map[node.ID]node.Node, target node.Node, state statedir.State) error {
	if externalStore := state.Store; externalStore != "" {
		return refuse("%s has the store's credentials, which only you can take away.\n"+
			"Run this on it, start its daemon without --cluster-store, and change the credentials:\n    minictl cluster leave\n"+
			"Then join it with the command that this prints:\n    minictl cluster token --role worker", target.Name)
	}
	if target.Witness {
		return refuse("%s is a witness, which does nothing but vote: to be rid of it, run `minictl cluster leave` on it", target.Name)
	}
	if len(otherManagers(nodes, target.ID)) == 0 {
		return ErrLastManager
	}
	return nil
}

// otherManagers returns the hosts on which users can manage the cluster, without the excluded one.
func otherManagers(nodes map[node.ID]node.Node, excluded node.ID) []node.ID {
	var managers []node.ID
	for _, record := range nodes {
		if !record.IsWorker() && !record.Witness && record.ID != excluded {
			managers = append(managers, record.ID)
		}
	}
	return managers
}

// refuse returns a failed precondition with the formatted message.
func refuse(format string, args ...any) error {
	return errdefs.ErrFailedPrecondition.WithMessage(fmt.Sprintf(format, args...))
}
