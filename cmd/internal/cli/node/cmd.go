// Package node implements minictl node ls, inspect, update, promote, demote and rm. Package service adds ps.
package node

import (
	"context"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/docker/cli/cli/command/formatter"
	"github.com/moby/moby/api/types/swarm"
	"github.com/moby/moby/client"
	"github.com/spf13/cobra"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/filters"
	"github.com/minictl/minictl/cmd/internal/cli/clusterapi"
	"github.com/minictl/minictl/cmd/internal/cli/complete"
	"github.com/minictl/minictl/cmd/internal/cli/console"
	"github.com/minictl/minictl/cmd/internal/cli/evacuate"
	"github.com/minictl/minictl/cmd/internal/cli/inspect"
)

// NewCommand returns the minictl node command.
func NewCommand(c *console.Console) *cobra.Command {
	cmd := &cobra.Command{Use: "node COMMAND", Short: "Manage the cluster's hosts",
		Example: "  minictl node add ssh://root@203.0.113.7\n  minictl node ls\n  minictl node rm host3"}
	cmd.AddCommand(newListCommand(c), newInspectCommand(c), newRemoveCommand(c), newUpdateCommand(c), newPromoteCommand(c), newDemoteCommand(c))
	cmd.AddCommand(evacuate.NewCommand(c))
	return cmd
}

func newInspectCommand(c *console.Console) *cobra.Command {
	var format string
	cmd := &cobra.Command{
		Use:                   "inspect [OPTIONS] self|NODE [NODE...]",
		Short:                 "Display detailed information on one or more nodes",
		Example:               "  minictl node inspect self\n  minictl node inspect -f '{{.Status.Addr}}' host2",
		Args:                  console.AtLeast(1),
		ValidArgsFunction:     complete.Nodes(c),
		DisableFlagsInUseLine: true,
		RunE: c.WithClient(func(ctx context.Context, cl *client.Client, refs []string) error {
			return inspect.Write(c, refs, format, inspect.Concurrently(Getter(ctx, cl, clusterapi.New(cl))))
		}),
	}
	cmd.Flags().StringVarP(&format, "format", "f", "", inspect.FormatHelp("{{.Status.Addr}}"))
	return cmd
}

func newRemoveCommand(c *console.Console) *cobra.Command {
	var force bool
	cmd := &cobra.Command{
		Use:     "rm [OPTIONS] NODE [NODE...]",
		Aliases: []string{"remove"},
		Short:   "Remove one or more hosts from the cluster",
		Long: "Remove hosts that will not return, releasing their addresses and container names. To remove a running host, use\n" +
			"minictl cluster leave on it. Use --force to cut off a compromised host; this also replaces the join tokens and the\n" +
			"gossip key.",
		Example:               "  minictl node rm host3\n  minictl node rm --force stolen",
		Args:                  console.AtLeast(1),
		ValidArgsFunction:     complete.Nodes(c),
		DisableFlagsInUseLine: true,
		RunE: c.WithClient(func(ctx context.Context, cl *client.Client, refs []string) error {
			hadKeys := force && slices.ContainsFunc(refs, func(ref string) bool { return !isWorker(ctx, cl, ref) })
			err := c.EachError(refs, "remove nodes", func(ref string) error {
				warn := prepareRemovalWarnings(ctx, cl, ref)
				_, err := cl.NodeRemove(ctx, ref, client.NodeRemoveOptions{Force: force})
				if err == nil {
					warn(c.Err)
				}
				return err
			})
			if err == nil && hadKeys {
				fmt.Fprintln(c.Err, "If the host was compromised, it may have admitted others. Check minictl node ls for unknown nodes,\n"+
					"then replace the certificate authority, whose key it has: minictl cluster ca rotate")
			}
			return err
		}),
	}

	cmd.Flags().BoolVarP(&force, "force", "f", false, "Remove the host even if it is running, or a service would lose its volume")
	return cmd
}

// nodeClient finds one node.
type nodeClient interface {
	NodeInspect(ctx context.Context, id string, o client.NodeInspectOptions) (client.NodeInspectResult, error)
}

// statusClient lists the nodes and identifies the daemon's own.
type statusClient interface {
	Status(ctx context.Context) (api.ClusterStatus, error)
}

// Getter finds a node for the inspect commands; "self" is the host we talk to.
func Getter(ctx context.Context, cl nodeClient, st statusClient) inspect.Getter {
	return func(ref string) (any, []byte, error) {
		if ref == "self" {
			s, err := st.Status(ctx)
			if err != nil {
				return nil, nil, err
			}
			ref = s.Self
		}
		res, err := cl.NodeInspect(ctx, ref, client.NodeInspectOptions{})
		return res.Node, res.Raw, err
	}
}

func newListCommand(c *console.Console) *cobra.Command {
	var o console.ListOptions
	cmd := &cobra.Command{
		Use:                   "ls [OPTIONS]",
		Aliases:               []string{"list"},
		Short:                 "List the cluster's hosts",
		Example:               "  minictl node ls\n  minictl node ls --filter role=voter -q",
		Args:                  console.NoArgs,
		ValidArgsFunction:     complete.None,
		DisableFlagsInUseLine: true,
		RunE: c.WithClient(func(ctx context.Context, cl *client.Client, _ []string) error {
			list := func(out io.Writer, format string) error { return runList(ctx, clusterapi.New(cl), cl, out, format, o) }
			return c.List(o, c.Config().NodesFormat, list, "MANAGER STATUS", "VERSION", "ID", "ADDRESS")
		}),
	}

	o.AddFlags(cmd.Flags(), "Only display IDs", "Filter output: id=, name=, role=manager|worker|voter|learner|witness, status=ready|down")
	o.AddNoTrunc(cmd.Flags())
	return cmd
}

// specClient lists the nodes as docker knows them.
type specClient interface {
	NodeList(ctx context.Context, o client.NodeListOptions) (client.NodeListResult, error)
}

// runList lists nodes from the cluster status, because docker's node objects lack the voter and learner roles. What
// docker shows too comes from its objects.
func runList(ctx context.Context, st statusClient, specs specClient, out io.Writer, format string, o console.ListOptions) error {
	want := filters.Set(o.Filter.Value())
	if err := want.Only("id", "name", "role", "status"); err != nil {
		return fmt.Errorf("%w: want id, name, role or status", err)
	}

	s, err := st.Status(ctx)
	if err != nil {
		return err
	}

	if err := checkFilters(want, s.Nodes); err != nil {
		return err
	}

	docker, err := specs.NodeList(ctx, client.NodeListOptions{})
	if err != nil {
		return err
	}

	byID, mixed := map[string]swarm.Node{}, false
	for _, n := range docker.Items {
		byID[n.ID], mixed = n, mixed || n.Spec.Role == swarm.NodeRoleWorker
	}

	far := slices.ContainsFunc(s.Nodes, func(n api.ClusterNodeStatus) bool { return n.NAT || n.Tunnel != nil })
	nodes := slices.DeleteFunc(s.Nodes, func(n api.ClusterNodeStatus) bool { return !matches(want, n, byID[n.ID].Spec.Role) })
	slices.SortStableFunc(nodes, func(a, b api.ClusterNodeStatus) int { return strings.Compare(a.Name, b.Name) })
	ctxt := formatter.Context{Output: out, Format: listFormat(format, o.Quiet, mixed, far)}
	return console.WriteRows(ctxt, header(), nodes, func(n api.ClusterNodeStatus) *row {
		return &row{n: n, self: n.ID == s.Self, docker: byID[n.ID]}
	})
}

// checkFilters rejects unknown roles and states, with docker's wording. It accepts any value that a node has, because
// external stores add roles.
func checkFilters(want filters.Set, nodes []api.ClusterNodeStatus) error {
	roles, states := []string{"manager", "worker", "voter", "learner", "witness"}, []string{"ready", "down"}
	for _, n := range nodes {
		roles, states = append(roles, n.Role), append(states, n.Status)
	}

	for _, f := range []struct {
		name string
		can  []string
		help string
	}{{"role", roles, "manager, worker, voter, learner or witness"}, {"status", states, "ready or down"}} {
		for v := range want[f.name] {
			if !slices.ContainsFunc(f.can, func(can string) bool { return strings.EqualFold(can, v) }) {
				return fmt.Errorf("Invalid %s filter: '%s': want %s", f.name, v, f.help)
			}
		}
	}
	return nil
}

// matches applies the filters. IDs and names match by prefix, as in docker.
func matches(f filters.Set, n api.ClusterNodeStatus, role swarm.NodeRole) bool {
	return f.Begins("id", n.ID) && f.Begins("name", n.Name) &&
		f.Any("role", func(v string) bool { return strings.EqualFold(n.Role, v) || strings.EqualFold(string(role), v) }) &&
		f.Any("status", func(v string) bool { return strings.EqualFold(n.Status, v) })
}
