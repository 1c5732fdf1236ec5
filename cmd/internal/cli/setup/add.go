package setup

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/moby/moby/client"

	"github.com/minictl/minictl/cluster/data/protocol"
	"github.com/minictl/minictl/cmd/internal/cli/clusterapi"
	"github.com/minictl/minictl/cmd/internal/cli/console"
	"github.com/minictl/minictl/cmd/internal/cli/dial"
	"github.com/minictl/minictl/cmd/internal/cli/setup/plan"
	"github.com/minictl/minictl/cmd/internal/cli/setup/source"
)

// startLimit is how long a daemon may take to answer, to enter a cluster, and to start its proxy.
const startLimit = 5 * time.Minute

// addition is one run of node add.
type addition struct {
	c    *console.Console
	o    addOptions
	src  *source.Source
	host *host
	plan plan.Addition

	cluster  *plan.Cluster  // nil if the host is the first
	manager  *client.Client // speaks for the cluster
	entrance string         // the manager's address, once a join has begun
}

func runAdd(ctx context.Context, c *console.Console, address string, o addOptions) (err error) {
	a := &addition{c: c, o: o}
	if _, err := c.WritableConfig(); err != nil { // the context is made last
		return err
	}

	if a.src, err = o.source(ctx, c); err != nil {
		return err
	}
	if err := a.findCluster(ctx); err != nil {
		return err
	}

	say(c, "Checking %s", address)
	if a.host, err = visit(ctx, c, address); err != nil {
		return fmt.Errorf("%s: %w", address, err)
	}
	defer a.host.close()

	if err := a.makePlan(ctx); err != nil {
		return fmt.Errorf("cannot add %s: %w", address, err)
	}

	h := a.host
	title := fmt.Sprintf("Plan for %s (Linux %s, %s):", a.plan.Name, h.Kernel, h.Arch())
	if yes, err := o.confirm(ctx, c, title, a.plan.Steps(h.Host, a.src), a.plan.Warnings); !yes {
		return err
	}

	if err := a.prepare(ctx); err != nil {
		return fmt.Errorf("set up %s: %w\nIt was not added. Repeat this command when that is mended", a.plan.Name, err)
	}
	if err := a.enter(ctx); err != nil {
		return err
	}
	return a.judge(ctx)
}

// findCluster reads the cluster of the current context. One that cannot be reached is not taken for none: the user would get two.
func (a *addition) findCluster(ctx context.Context) error {
	current := a.c.Host()
	if _, err := os.Stat(strings.TrimPrefix(current, "unix://")); a.o.isNew || current == dial.DefaultHost && errors.Is(err, fs.ErrNotExist) {
		return nil
	}

	manager, err := a.c.Client()
	if err != nil {
		return err
	}

	st, err := clusterapi.New(manager).Status(ctx)
	switch {
	case ctx.Err() != nil:
		return context.Cause(ctx)
	case err != nil:
		return fmt.Errorf("%s\nHosts are added to the cluster of the current context. Choose another with `minictl context use`, "+
			"or add --new to start a cluster", a.c.Explain(err))
	case !plan.Clustered(&st) && current == dial.DefaultHost: // such as a laptop's own daemon
		return nil
	}

	if err := a.c.CheckTarget(); err != nil {
		return err
	}
	a.manager, a.cluster = manager, &plan.Cluster{Status: st}
	if !plan.Clustered(&st) || plan.Leaderless(st) { // no host can join
		return nil
	}

	networks, err := manager.NetworkList(ctx, client.NetworkListOptions{Filters: client.Filters{}.Add("driver", "overlay")})
	for _, n := range networks.Items {
		for _, pool := range n.IPAM.Config {
			a.cluster.Subnets = append(a.cluster.Subnets, plan.Subnet{Network: n.Name, Ingress: n.Ingress, Prefix: pool.Subnet})
		}
	}
	return err
}

// makePlan also gets the program, so that a damaged release is refused before the host is touched.
func (a *addition) makePlan(ctx context.Context) (err error) {
	if c, own := a.cluster, a.host.Status; c != nil && !plan.Clustered(&c.Status) && own != nil && own.Self == c.Status.Self {
		a.cluster = nil // the current context is this very host
	}
	if a.cluster == nil {
		a.manager, a.host.Dialled = a.host.docker, a.host.session.Dialled(ctx)
	}

	if a.plan, err = plan.Add(a.host.Host, a.cluster, a.src, a.o.Request); err != nil {
		return err
	}

	if a.plan.Install != nil {
		_, err = a.src.Fetch(ctx, a.plan.Install.File)
	}
	return err
}

// prepare leaves the host with a daemon that answers, and with the ports that the user has agreed to.
func (a *addition) prepare(ctx context.Context) error {
	open, err := a.askFirewall(ctx) // first, so that the user need not wait for the question
	if err != nil {
		return err
	}

	isNew := a.plan.Entry != plan.Stay
	if isNew {
		if err := a.install(ctx); err != nil {
			return err
		}
	}
	if open {
		if err := a.openFirewall(ctx); err != nil {
			return err
		}
	}

	// Only now does a host that has kept the data of an earlier installation tell which cluster that belongs to.
	if isNew && plan.Clustered(a.host.Status) {
		if err := a.makePlan(ctx); err != nil {
			return err
		}
	}

	if err := a.checkContainersStart(ctx); err != nil {
		return err
	}
	return a.admitUser(ctx)
}

// install puts the packages, the settings and the program on the host, and starts the daemon.
func (a *addition) install(ctx context.Context) error {
	h, p := a.host, a.plan
	if len(p.Packages) > 0 {
		say(a.c, "Installing %s", strings.Join(p.Packages, ", "))
		if err := h.do(ctx, slices.Concat([]string{"packages", h.Installer}, p.Packages)...); err != nil {
			return err
		}
	}
	if p.Restic {
		say(a.c, "Installing restic")
		if err := h.do(ctx, "restic", h.Installer); err != nil {
			say(a.c, "Going on without restic, which only off-site backups need: %v", err)
		}
	}

	if p.Config != nil {
		if err := h.write(ctx, "/etc/minictl/daemon.json", len(p.Config), bytes.NewReader(p.Config)); err != nil {
			return err
		}
	}

	if err := a.startDaemon(ctx); err != nil {
		return fmt.Errorf("%w%s", err, h.log(ctx))
	}
	return nil
}

func (a *addition) startDaemon(ctx context.Context) (err error) {
	h, p := a.host, a.plan
	switch {
	case p.Install != nil:
		say(a.c, "Installing minictl %s", a.src.Version)
		var sum string
		if sum, err = h.send(ctx, a.c, a.src, *p.Install); err == nil {
			err = h.install(ctx, a.src, *p.Install, sum)
		}
	case p.Restart:
		err = h.do(ctx, "restart", h.Unit())
	}

	// Also after an interrupted run. A daemon that somebody starts in another way has no unit.
	if err == nil && h.Systemd {
		if failed := h.do(ctx, "enable", h.Unit()); failed != nil {
			a.c.Warn([]string{fmt.Sprintf("the daemon may not start at boot: %v", failed)})
		}
	}
	if err != nil {
		return err
	}
	if err := a.awaitDaemon(ctx); err != nil {
		return err
	}
	return a.switchAlone(ctx)
}

// switchAlone brings a host that has run another protocol, and is in no cluster, to the installed release.
func (a *addition) switchAlone(ctx context.Context) error {
	h := a.host
	if h.Status.Protocol == protocol.Number || plan.Clustered(h.Status) {
		return nil
	}

	trial, err := parseTrial(h.switchCommand(ctx, "try"))
	if err != nil {
		return err
	}
	if changes := slices.Concat(trial.HostChanges, trial.ClusterChanges); len(changes) > 0 {
		return fmt.Errorf("it has the data of minictl %s, whose upgrade changes this:\n  - %s\n"+
			"Run `minictl daemon switch` there as root, and repeat this command", plan.Self(*h.Status).Version, strings.Join(changes, "\n  - "))
	}
	if _, err := h.switchCommand(ctx, "--yes"); err != nil {
		return err
	}
	return a.awaitDaemon(ctx)
}

func (a *addition) awaitDaemon(ctx context.Context) error {
	return await(ctx, startLimit, func() error {
		st, err := a.host.status(ctx)
		a.host.Status = &st
		return err
	})
}

// admitUser lets the user reach the daemon without sudo, as a context does.
func (a *addition) admitUser(ctx context.Context) error {
	if !a.plan.Group {
		return nil
	}

	added, err := a.host.session.Script(ctx, steps, "group", a.host.User)
	if added != "" {
		a.host.session.Renew(ctx)
	}
	return err
}
