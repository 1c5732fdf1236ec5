package node

import (
	"context"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/moby/moby/api/types/swarm"
	"github.com/moby/moby/client"
	"github.com/spf13/cobra"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/cli/clusterapi"
	"github.com/minictl/minictl/cmd/internal/cli/complete"
	"github.com/minictl/minictl/cmd/internal/cli/console"
	"github.com/minictl/minictl/cmd/internal/cli/xcopies"
)

func newPromoteCommand(c *console.Console) *cobra.Command {
	return roleCommand(c, swarm.NodeRoleManager, &cobra.Command{
		Use:   "promote NODE [NODE...]",
		Short: "Promote one or more nodes to manager in the swarm",
		Long: `Promote workers to managers. A manager gets the cluster's whole state and all
its keys, and may be chosen as a voter.`,
		Example: "  minictl node promote host4",
	})
}

func newDemoteCommand(c *console.Console) *cobra.Command {
	return roleCommand(c, swarm.NodeRoleWorker, &cobra.Command{
		Use:   "demote NODE [NODE...]",
		Short: "Demote one or more nodes from manager in the swarm",
		Long: `Demote managers to workers. A demoted host loses its rights at once and erases
the cluster's keys. Its containers keep running. The join tokens are revoked.
It answers for routes only if it has the label io.minictl.edge=true.`,
		Example: "  minictl node demote host2",
	})
}

// roleCommand completes promote or demote. Unlike docker's own, it waits for the node to confirm, and says what is left to do.
func roleCommand(c *console.Console, role swarm.NodeRole, cmd *cobra.Command) *cobra.Command {
	cmd.Args, cmd.ValidArgsFunction, cmd.DisableFlagsInUseLine = console.AtLeast(1), complete.Nodes(c), true
	cmd.RunE = c.WithClient(func(ctx context.Context, cl *client.Client, refs []string) error {
		var demoted []string
		defer func() { adviseAfterDemotion(c.Err, demoted) }()

		var cutOff map[string][]string
		var copies []api.VolumeCopyStatus
		if role == swarm.NodeRoleWorker { // now, because this host may lose the right to ask
			refs, cutOff = selfLast(ctx, cl, refs), onClosedNetworks(ctx, cl)
			copies, _ = clusterapi.New(cl).VolumeCopyStatus(ctx) // only for a warning
		}

		for _, ref := range refs {
			stopsServing := false
			if role == swarm.NodeRoleWorker {
				before, err := cl.NodeInspect(ctx, ref, client.NodeInspectOptions{}) // only for a warning
				stopsServing = err == nil && servesOnlyAsManager(ctx, clusterapi.New(cl), before.Node)
			}

			res, err := clusterapi.New(cl).SetRole(ctx, api.ClusterRoleRequest{Node: ref, Role: role})
			if err != nil {
				return err
			}

			switch {
			case string(res.Was) == string(role):
				fmt.Fprintf(c.Out, "Node %s is already a %s.\n", res.NodeID, role)
			case role == swarm.NodeRoleManager:
				fmt.Fprintf(c.Out, "Node %s promoted to a manager in the swarm.\n", ref)
			default:
				fmt.Fprintf(c.Out, "Manager %s demoted in the swarm.\n", ref)
				demoted = append(demoted, res.NodeName)
				xcopies.WarnOfDemotion(c.Err, copies, res.NodeName)
				if stopsServing {
					warnOfRoutes(c.Err, res.NodeName)
				}
				for _, words := range cutOff[res.NodeName] {
					fmt.Fprintf(c.Err, "Warning: %s.\n", words)
				}
			}

			if !res.Confirmed {
				warnOfSilence(c.Err, res.NodeName, role)
			}
		}
		return nil
	})
	return cmd
}

// selfLast moves this host to the end of a list of nodes. Once it is a worker, it cannot demote the rest.
func selfLast(ctx context.Context, cl *client.Client, refs []string) []string {
	if len(refs) < 2 {
		return refs
	}

	var others, self []string
	st, _ := clusterapi.New(cl).Status(ctx)
	for _, ref := range refs {
		i := slices.IndexFunc(st.Nodes, func(n api.ClusterNodeStatus) bool { return n.Name == ref })
		if ref == "self" || i >= 0 && st.Nodes[i].ID == st.Self || i < 0 && ref != "" && strings.HasPrefix(st.Self, ref) {
			self = append(self, ref)
		} else {
			others = append(others, ref)
		}
	}
	return append(others, self...)
}

// servesOnlyAsManager reports whether a node has routes to answer for, and would not answer as a worker. It returns false if in doubt.
func servesOnlyAsManager(ctx context.Context, cl *clusterapi.Client, node swarm.Node) bool {
	if node.Spec.Role == swarm.NodeRoleWorker || node.Spec.Labels[api.LabelEdge] != "" {
		return false
	}
	st, _ := cl.Status(ctx)
	return len(st.Routes) > 0
}

// warnOfRoutes says that a demoted host has stopped answering for routes.
func warnOfRoutes(w io.Writer, name string) {
	fmt.Fprintf(w, "Warning: %s no longer answers for routes. Take it out of their DNS records, or run: %s\n", name, api.ServeCommand(name))
}

// warnOfSilence says what is left to do for a node that has not confirmed its role.
func warnOfSilence(w io.Writer, name string, role swarm.NodeRole) {
	left := "It fetches the cluster's state when it hears of this."
	if role == swarm.NodeRoleWorker {
		left = "It has lost its rights, but keeps the cluster's keys on its disk until it hears of this."
	}
	fmt.Fprintf(w, "Warning: %s has not confirmed that it is a %s. %s\n", name, role, left)
}

// adviseAfterDemotion says how to replace what the named hosts have known.
func adviseAfterDemotion(w io.Writer, names []string) {
	if len(names) > 0 {
		fmt.Fprintf(w, "The join tokens are revoked. Replace the secrets and registry credentials that %s could read,\n"+
			"the alerts' URLs, the backups' password and keys, and the certificate authority: minictl cluster ca rotate\n", strings.Join(names, ", "))
		fmt.Fprintf(w, "If an upgrade has left backups in %s there, move them to a manager: they hold the cluster's keys.\n",
			api.UpgradeBackupDir)
	}
}

// isWorker reports whether a node is a worker. It returns false if in doubt.
func isWorker(ctx context.Context, cl *client.Client, ref string) bool {
	res, err := cl.NodeInspect(ctx, ref, client.NodeInspectOptions{})
	return err == nil && res.Node.Spec.Role == swarm.NodeRoleWorker
}
