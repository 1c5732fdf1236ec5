package setup

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/moby/moby/client"
	"github.com/spf13/cobra"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/cli/clusterapi"
	"github.com/minictl/minictl/cmd/internal/cli/console"
	"github.com/minictl/minictl/cmd/internal/cli/setup/login"
	"github.com/minictl/minictl/cmd/internal/cli/setup/plan"
)

// fleetOptions are the flags of the commands that go from host to host.
type fleetOptions struct {
	options
	logins  map[string]string // by node name
	timeout time.Duration
}

func (o *fleetOptions) addFleetFlags(cmd *cobra.Command, timeout time.Duration) {
	fs := cmd.Flags()
	fs.StringToStringVar(&o.logins, "ssh", nil, "How to log in to a host, as `NODE=ssh://USER@HOST` (default: as node add did)")
	fs.Lookup("ssh").DefValue = "" // keep the help from showing an empty list
	fs.DurationVar(&o.timeout, "timeout", timeout, "Time to wait for each host to install, restart or become healthy again")
}

func (o fleetOptions) check() error {
	if o.timeout <= 0 {
		return fmt.Errorf("invalid --timeout %s: want a time such as 5m", o.timeout)
	}

	for name, address := range o.logins {
		if err := login.Check(address); err != nil {
			return fmt.Errorf("invalid --ssh for %s: %w", name, err)
		}
	}
	return nil
}

// fleet is a cluster with logins to its hosts, for the commands that go from host to host.
type fleet struct {
	c *console.Console
	o fleetOptions

	docker  *client.Client // of the current context
	cluster *clusterapi.Client
	hosts   map[string]*host // by node ID
}

func newFleet(c *console.Console, o fleetOptions, docker *client.Client) *fleet {
	return &fleet{c: c, o: o, docker: docker, cluster: clusterapi.NewPoller(docker), hosts: map[string]*host{}}
}

func (f *fleet) logOut() {
	for _, h := range f.hosts {
		h.close()
	}
}

// visitAll logs in to the named hosts, or to all. The refusal lists the logins that have failed, each with otherwise, in
// which %[1]s stands for the host's name.
func (f *fleet) visitAll(ctx context.Context, st api.ClusterStatus, names []string, otherwise string) ([]plan.Member, plan.Refusal, error) {
	if err := plan.CheckManager(st); err != nil {
		return nil, nil, err
	}

	for _, name := range slices.Concat(names, slices.Collect(maps.Keys(f.o.logins))) {
		if !slices.ContainsFunc(st.Nodes, func(n api.ClusterNodeStatus) bool { return n.Name == name }) {
			return nil, nil, fmt.Errorf("the cluster has no host named %s: see `minictl node ls`", name)
		}
	}

	var members []plan.Member
	var no plan.Refusal
	for i, n := range st.Nodes {
		if len(names) > 0 && !slices.Contains(names, n.Name) {
			continue
		}

		h, err := f.visit(ctx, st, n)
		if ctx.Err() != nil {
			return nil, nil, context.Cause(ctx)
		}
		if err != nil {
			no = append(no, fmt.Sprintf("%s: %v\n    Name its login with --ssh %[1]s=ssh://USER@HOST, "+otherwise, n.Name, err))
			continue
		}

		if !plan.Up(n) && h.Status != nil && h.Status.Self == n.ID && h.Status.Protocol == st.Protocol {
			st.Nodes[i] = f.awaitHeard(ctx, n)
		}
		members = append(members, plan.Member{Node: st.Nodes[i], Host: h.Host, Named: f.o.logins[n.Name] != ""})
	}
	return members, no, nil
}

// awaitHeard returns a node's row once the cluster hears its daemon, which may have just started, as after the way back.
func (f *fleet) awaitHeard(ctx context.Context, n api.ClusterNodeStatus) api.ClusterNodeStatus {
	_ = await(ctx, settleLimit, func() error { // else the plan refuses it
		st, err := f.cluster.Status(ctx)
		if now := plan.Node(st, n.ID); err == nil && plan.Up(now) {
			n = now
			return nil
		}
		return errors.New("it is not heard")
	})
	return n
}

func (f *fleet) visit(ctx context.Context, st api.ClusterStatus, n api.ClusterNodeStatus) (*host, error) {
	address := f.o.logins[n.Name]
	if address == "" {
		res, err := f.docker.NodeInspect(ctx, n.ID, client.NodeInspectOptions{})
		if err != nil && plan.Clustered(&st) { // a host by itself has no labels
			return nil, err
		}
		if address, err = plan.Login(st, n, f.c.Host(), res.Node.Spec.Labels[api.LabelSSH]); err != nil {
			return nil, err
		}
	}

	say(f.c, "Checking %s at %s", n.Name, address)
	h, err := visit(ctx, f.c, address)
	if err == nil {
		f.hosts[n.ID] = h
	}
	return h, err
}

// wellFor is how many polls in a row a host must be well, so that a daemon which dies soon after its start does not pass.
const wellFor = 3

// awaitWell waits until check has passed wellFor times in a row.
func (f *fleet) awaitWell(ctx context.Context, check func() error) error {
	well := 0
	return await(ctx, f.o.timeout, func() error {
		if err := check(); err != nil {
			well = 0
			return err
		}
		well++
		if well < wellFor {
			return errors.New("it has been well only for moments")
		}
		return nil
	})
}

// statuses returns a host's own status, and that of the current context's manager.
func (f *fleet) statuses(ctx context.Context, h *host) (own, seen api.ClusterStatus, err error) {
	own, err = h.status(ctx)
	if err != nil {
		return own, seen, fmt.Errorf("its daemon does not answer: %w", err)
	}

	asking, cancel := context.WithTimeout(ctx, statusLimit)
	defer cancel()
	seen, err = f.cluster.Status(asking)
	if err != nil {
		return own, seen, errors.New(f.c.Explain(err))
	}
	return own, seen, nil
}
