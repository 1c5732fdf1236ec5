package node

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"

	"github.com/docker/cli/opts"
	"github.com/moby/moby/api/types/swarm"
	"github.com/moby/moby/client"
	"github.com/spf13/cobra"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/cli/clusterapi"
	"github.com/minictl/minictl/cmd/internal/cli/complete"
	"github.com/minictl/minictl/cmd/internal/cli/console"
)

// updateOptions are the flags of node update.
type updateOptions struct {
	add                opts.ListOpts // key=value
	remove             []string
	availability, role string
}

func newUpdateCommand(c *console.Console) *cobra.Command {
	o := updateOptions{add: opts.NewListOpts(nil)}
	cmd := &cobra.Command{
		Use:                   "update [OPTIONS] self|NODE",
		Short:                 "Update a node's labels, role or availability",
		Example:               "  minictl node update --label-add rack=7 host2\n  minictl node update --availability drain host2",
		Args:                  console.Exactly(1),
		ValidArgsFunction:     complete.Nodes(c),
		DisableFlagsInUseLine: true,
		RunE: c.WithClient(func(ctx context.Context, cl *client.Client, refs []string) error {
			err := runUpdate(ctx, cl, clusterapi.New(cl), c, refs[0], o)
			if err == nil && o.availability == string(swarm.NodeAvailabilityDrain) {
				warnOfDrain(c.Err, boundVolumes(ctx, cl, refs[0]))
			}
			return err
		}),
	}

	fs := cmd.Flags()
	fs.Var(&o.add, "label-add", "Add or change a label (key=value)")
	fs.StringSliceVar(&o.remove, "label-rm", nil, "Remove a label by its key")
	fs.StringVar(&o.availability, "availability", "", "Availability for service tasks: active, pause (no new tasks), drain (no tasks)")
	fs.StringVar(&o.role, "role", "", `Role of the node ("worker", "manager")`)
	_ = cmd.RegisterFlagCompletionFunc("availability",
		cobra.FixedCompletions([]string{"active", "pause", "drain"}, cobra.ShellCompDirectiveNoFileComp))
	_ = cmd.RegisterFlagCompletionFunc("role", cobra.FixedCompletions([]string{"worker", "manager"}, cobra.ShellCompDirectiveNoFileComp))
	return cmd
}

// updateClient changes one node.
type updateClient interface {
	nodeClient
	NodeUpdate(ctx context.Context, id string, o client.NodeUpdateOptions) (client.NodeUpdateResult, error)
}

func runUpdate(ctx context.Context, cl updateClient, st *clusterapi.Client, c *console.Console, ref string, o updateOptions) error {
	if o.add.Len()+len(o.remove) == 0 && o.availability == "" && o.role == "" {
		return errors.New("nothing to change: give --availability, --label-add, --label-rm or --role")
	}

	id := ref
	if ref == "self" {
		s, err := st.Status(ctx)
		if err != nil {
			return err
		}
		id = s.Self
	}

	res, err := cl.NodeInspect(ctx, id, client.NodeInspectOptions{})
	if err != nil {
		return err
	}

	spec := res.Node.Spec
	labels := maps.Clone(spec.Labels)
	if labels == nil {
		labels = map[string]string{}
	}

	maps.Copy(labels, opts.ConvertKVStringsToMap(o.add.GetSlice()))
	for _, key := range o.remove {
		if _, ok := labels[key]; !ok {
			return fmt.Errorf("key %s doesn't exist in node's labels", key)
		}
		delete(labels, key)
	}

	spec.Labels = labels
	spec.Availability = cmp.Or(swarm.NodeAvailability(o.availability), spec.Availability)
	spec.Role = cmp.Or(swarm.NodeRole(o.role), spec.Role)
	stopsServing := spec.Role == swarm.NodeRoleWorker && labels[api.LabelEdge] == "" && servesOnlyAsManager(ctx, st, res.Node)
	if _, err := cl.NodeUpdate(ctx, res.Node.ID, client.NodeUpdateOptions{Version: res.Node.Version, Spec: spec}); err != nil {
		return err
	}

	if was := res.Node; was.Spec.Role != swarm.NodeRoleWorker && spec.Role == swarm.NodeRoleWorker {
		if was.Status.State != swarm.NodeStateReady {
			warnOfSilence(c.Err, was.Description.Hostname, swarm.NodeRoleWorker)
		}
		if stopsServing {
			warnOfRoutes(c.Err, was.Description.Hostname)
		}
		adviseAfterDemotion(c.Err, []string{was.Description.Hostname})
	}

	_, err = fmt.Fprintln(c.Out, ref)
	return err
}
