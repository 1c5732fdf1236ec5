package setup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/moby/moby/client"
	"github.com/spf13/cobra"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/cli/complete"
	"github.com/minictl/minictl/cmd/internal/cli/console"
	"github.com/minictl/minictl/cmd/internal/cli/setup/plan"
	"github.com/minictl/minictl/cmd/internal/cli/setup/source"
)

func newUpgradeCommand(c *console.Console) *cobra.Command {
	var o fleetOptions
	cmd := &cobra.Command{
		Use:   "upgrade [OPTIONS] [NODE...]",
		Short: "Upgrade every host to this client's version, over ssh",
		Long: `Upgrade every host, or the named hosts, to this client's version. Containers
keep running.

The command checks all hosts over ssh and backs up the cluster's state. It then
upgrades one host at a time, the leader last. If a host does not become healthy,
the command stops and prints how to roll that host back. Repeat the command to
continue.`,
		Example: `  minictl cluster upgrade
  minictl cluster upgrade --from bin/release host3
  minictl cluster upgrade --ssh home=ssh://admin@192.168.1.11`,
		ValidArgsFunction:     complete.Nodes(c),
		DisableFlagsInUseLine: true,
		RunE: c.WithClient(func(ctx context.Context, cl *client.Client, names []string) error {
			if err := errors.Join(refuseNode(c, "cluster upgrade"), o.check()); err != nil {
				return err
			}

			u := &upgrade{fleet: newFleet(c, o, cl)}
			defer u.logOut()
			return u.run(ctx, names)
		}),
	}

	o.addFlags(cmd)
	o.addFleetFlags(cmd, 5*time.Minute)
	return cmd
}

// upgrade is one run of cluster upgrade.
type upgrade struct {
	*fleet
	src    *source.Source
	backup string // where it is, if one was taken
}

func (u *upgrade) run(ctx context.Context, names []string) (err error) {
	if u.src, err = u.o.source(ctx, u.c); err != nil {
		return err
	}

	st, err := u.cluster.Status(ctx)
	if err != nil {
		return err
	}

	todo, err := u.makePlan(ctx, st, names)
	if err != nil {
		return fmt.Errorf("cannot upgrade: %w", err)
	}

	if len(todo) == 0 {
		return u.conclude(ctx)
	}
	if yes, err := u.confirm(ctx, st, todo); !yes {
		return err
	}

	keeper := u.keeper(st, todo)
	if err := u.backUp(ctx, keeper); err != nil {
		return fmt.Errorf("no host was changed, because the backup failed: %w", err)
	}

	for ; len(todo) > 0; todo = todo[1:] {
		if st, err = u.awaitTurn(ctx, todo); err != nil {
			return fmt.Errorf("stopped before %s: %w", todo[0].Node.Name, err)
		}
		if err := u.step(ctx, todo[0], st); err != nil {
			return err
		}
	}

	if keeper != nil { // only now, or repetitions would push out the backup from before the upgrade
		_ = keeper.do(ctx, "prune", api.UpgradeBackupDir) // one too many does no harm
	}
	return u.conclude(ctx)
}

// awaitTurn waits out an election, and puts the host that can go next first.
func (u *upgrade) awaitTurn(ctx context.Context, todo []plan.Step) (st api.ClusterStatus, err error) {
	err = await(ctx, u.o.timeout, func() (err error) {
		if st, err = u.cluster.Status(ctx); err != nil {
			return err
		}

		plan.Order(todo, st.Leader)
		return cmp.Or(plan.CheckManager(st), plan.CheckTurn(st, todo[0]))
	})
	return st, err
}

// makePlan visits all hosts and gets all files, before any host is touched.
func (u *upgrade) makePlan(ctx context.Context, st api.ClusterStatus, names []string) ([]plan.Step, error) {
	members, no, err := u.visitAll(ctx, st, names)
	if err != nil {
		return nil, err
	}

	todo, err := plan.Upgrade(st, members, u.src)
	more, _ := errors.AsType[plan.Refusal](err)
	if no = append(no, more...); len(no) > 0 {
		return nil, no
	}

	for _, s := range todo {
		if s.Install == nil {
			continue
		}
		if _, err := u.src.Fetch(ctx, s.Install.File); err != nil {
			return nil, err
		}
	}
	return todo, nil
}

func (u *upgrade) confirm(ctx context.Context, st api.ClusterStatus, todo []plan.Step) (bool, error) {
	var lines, warnings []string
	switch keeper := u.keeper(st, todo); {
	case st.Store != "":
		warnings = append(warnings, fmt.Sprintf("no backup is taken: the cluster's state is in %s, which has its own tools for that", st.Store))
	case keeper != nil:
		lines = append(lines, fmt.Sprintf("back up the cluster to %s on %s", api.UpgradeBackupDir, plan.Self(*keeper.Status).Name))
	case plan.Clustered(&st):
		warnings = append(warnings, "no backup is taken, since none of these hosts is a manager that is up")
	}

	for _, s := range todo {
		lines = append(lines, s.Describe(u.src))
	}
	if slices.ContainsFunc(todo, plan.Step.Converts) {
		warnings = append(warnings, "this upgrade converts the hosts' data: once the new daemon has started on a host, the old one cannot run there")
	}
	return u.o.confirm(ctx, u.c, fmt.Sprintf("Plan for minictl %s, from %s:", u.src.Version, u.src.Name), lines, warnings)
}

// step upgrades one host, and waits until it is as well as it was.
func (u *upgrade) step(ctx context.Context, s plan.Step, before api.ClusterStatus) (err error) {
	h, name := u.hosts[s.Node.ID], s.Node.Name
	say(u.c, "Upgrading %s", name)

	var sum string
	if s.Install != nil {
		sum, err = h.send(ctx, u.c, u.src, *s.Install)
	}
	if err == nil && s.Install != nil && h.Package == source.Deb { // here, or the wait would count as the daemon's
		err = h.do(ctx, "await_apt")
	}
	if err == nil && s.Keep {
		err = h.do(ctx, "keep", h.Program, h.Package, h.Version)
	}
	if err != nil {
		return fmt.Errorf("stopped before %s, which is unchanged: %w", name, err)
	}

	if err := u.replace(ctx, s, sum, before); ctx.Err() != nil {
		say(u.c, "Interrupted. %s finishes its installation by itself. Repeat this command to go on.", name)
		return context.Cause(ctx)
	} else if err != nil {
		return fmt.Errorf("stopped at %s: %w%s\n\n%s", name, err, h.log(ctx), u.wayBack(s, before))
	}

	say(u.c, "%s runs %s, and is well.", name, u.src.Version)
	return nil
}

func (u *upgrade) replace(ctx context.Context, s plan.Step, sum string, before api.ClusterStatus) error {
	h := u.hosts[s.Node.ID]
	late := fmt.Errorf("its daemon has not started within %s", u.o.timeout)
	starting, cancel := context.WithTimeoutCause(ctx, u.o.timeout, late) // systemd waits for ever
	defer cancel()

	var err error
	if s.Install != nil {
		err = h.install(starting, u.src, *s.Install, sum)
	} else {
		err = h.do(starting, "restart", h.Unit())
	}
	if err != nil {
		return err
	}

	return u.awaitWell(ctx, func() error { return u.check(ctx, h, s.Node.ID, before) })
}

func (u *upgrade) check(ctx context.Context, h *host, id string, before api.ClusterStatus) error {
	own, seen, err := u.statuses(ctx, h)
	if err != nil {
		return err
	}

	if why := plan.Unwell(id, u.src.Version, before, own, seen); why != "" {
		return errors.New(why)
	}
	return nil
}

func (u *upgrade) wayBack(s plan.Step, before api.ClusterStatus) string {
	text := "The hosts after it are unchanged. To go on, mend the cause and repeat this command.\n"
	if s.Node.ID == before.Self || s.Node.ID == before.Leader {
		text += fmt.Sprintf("That needs a leader and the current context's daemon: if either is gone with %s, go back first.\n", s.Node.Name)
	}

	if command := s.WayBack(); command != "" {
		text += fmt.Sprintf("To go back, run this as root on %s:\n\n    %s\n\n", s.Node.Name, command)
	} else {
		text += fmt.Sprintf("To go back, install the previous release on %s by hand.\n", s.Node.Name)
	}

	text += "If that release refuses data which the new one has converted, its log says so, and only the new one can run there."
	if u.backup != "" {
		text += "\nThe backup is " + u.backup + "."
	}
	return text
}

// conclude says what the cluster runs now.
func (u *upgrade) conclude(ctx context.Context) error {
	st, err := u.cluster.Status(ctx)
	if err != nil {
		return err
	}

	var others []string
	for _, n := range st.Nodes {
		if n.Version != u.src.Version {
			others = append(others, fmt.Sprintf("%s runs %s", n.Name, cmp.Or(n.Version, "an unknown version")))
		}
	}

	switch {
	case len(others) > 0:
		say(u.c, "Not all hosts run %s yet: %s.", u.src.Version, strings.Join(others, ", "))
	case len(st.Nodes) == 1:
		say(u.c, "The only host runs %s.", u.src.Version)
	default:
		say(u.c, "All %d hosts run %s.", len(st.Nodes), u.src.Version)
	}

	if u.src.Version != u.c.Version {
		say(u.c, "This client is version %s: replace it too.", u.c.Version)
	}
	return nil
}
