// Package losthost keeps a restore from starting a second server beside one that still runs. The cluster cannot tell a host that is off
// from one that is cut off. The client often can, because it has another way there.
package losthost

import (
	"context"
	"fmt"
	"slices"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/types/swarm"
	"github.com/moby/moby/client"
	"github.com/spf13/pflag"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/cli/clusterapi"
	"github.com/minictl/minictl/cmd/internal/cli/console"
	"github.com/minictl/minictl/cmd/internal/cli/dial"
	"github.com/minictl/minictl/cmd/internal/cli/setup/plan"
)

// Consent is what the user has agreed to before a restore.
type Consent struct{ yes, force bool }

// AddFlags adds --yes and --force.
func (o *Consent) AddFlags(fs *pflag.FlagSet) {
	fs.BoolVarP(&o.yes, "yes", "y", false, "Do not prompt for confirmation")
	fs.BoolVarP(&o.force, "force", "f", false, "Like --yes, and restore even if the lost host still answers over ssh")
}

// SkipsPrompt reports whether the command must not ask.
func (o Consent) SkipsPrompt() bool { return o.yes || o.force }

// CheckPlan is Check for the host whose data a restore replaces.
func (o Consent) CheckPlan(ctx context.Context, c *console.Console, cl *client.Client, restore *api.VolumeRestorePlan) error {
	if restore == nil || !restore.HomeDown {
		return nil
	}
	return o.Check(ctx, c, cl, restore.Home)
}

// Check refuses to replace the data of a host that the cluster takes for down, while that host answers over ssh.
func (o Consent) Check(ctx context.Context, c *console.Console, cl *client.Client, host string) error {
	if o.force {
		return nil
	}
	addresses, err := findLogins(ctx, c, cl, host)
	if err != nil {
		return fmt.Errorf("find the ssh address of %s: %w", host, err)
	}

	for _, address := range addresses {
		if dial.AnswersSSH(ctx, address) {
			return fmt.Errorf("%s is cut off from the cluster, but still answers at %s. Its containers may still serve visitors, "+
				"and what they accept after a restore would be lost, so nothing was changed.\n"+
				"Mend its connection, or switch it off and repeat the command. If nothing runs there any more, add --force", host, address)
		}
	}
	return ctx.Err()
}

// findLogins returns the ssh addresses of a host. It returns none for a host that has left the cluster.
func findLogins(ctx context.Context, c *console.Console, cl *client.Client, host string) ([]string, error) {
	found, err := cl.NodeInspect(ctx, host, client.NodeInspectOptions{})
	if errdefs.IsNotFound(err) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	lost := found.Node

	nodes, err := cl.NodeList(ctx, client.NodeListOptions{})
	if err != nil {
		return nil, err
	}
	status, err := clusterapi.New(cl).Status(ctx)
	if err != nil {
		return nil, err
	}

	loginOf := func(n swarm.Node) string {
		address, _ := plan.Login(status, plan.Node(status, n.ID), c.Host(), n.Spec.Labels[api.LabelSSH]) // a host may have none
		return address
	}
	addresses := append(dial.ContextLogins(lost.ID), loginOf(lost))
	slices.Sort(addresses)

	// The machine that has replaced the host may have got its address.
	return slices.DeleteFunc(slices.Compact(addresses), func(address string) bool {
		isReused := slices.ContainsFunc(nodes.Items, func(n swarm.Node) bool {
			return n.ID != lost.ID && n.Status.State == swarm.NodeStateReady && loginOf(n) == address
		})
		return address == "" || isReused
	}), nil
}
