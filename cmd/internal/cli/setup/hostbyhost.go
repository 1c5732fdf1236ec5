package setup

import (
	"cmp"
	"context"
	"fmt"
	"strings"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/cli/setup/plan"
)

// goHostByHost brings hosts to a release that has the cluster's protocol.
func (u *upgrade) goHostByHost(ctx context.Context, todo []plan.Step) error {
	for ; len(todo) > 0; todo = todo[1:] {
		st, err := u.awaitTurn(ctx, todo)
		if err != nil {
			return fmt.Errorf("stopped before %s: %w", todo[0].Node.Name, err)
		}

		s := todo[0]
		say(u.c, "Upgrading %s", s.Node.Name)
		if s.Trial.Needed {
			err = u.switchLate(ctx, s, st)
		} else {
			err = u.step(ctx, s, st)
		}
		if err != nil {
			return err
		}
		say(u.c, "%s runs %s, and is well.", s.Node.Name, u.src.Version)
	}
	return nil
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

// step upgrades one host, and waits until it is as well as it was.
func (u *upgrade) step(ctx context.Context, s plan.Step, before api.ClusterStatus) (err error) {
	h, name := u.hosts[s.Node.ID], s.Node.Name
	err = u.send(ctx, s)
	if err == nil && s.Install != nil { // here, or the wait would count as the daemon's
		err = h.awaitInstaller(ctx)
	}
	if err == nil && s.Keep {
		err = h.do(ctx, "keep", h.Program, h.Package, h.Version)
	}
	if err != nil {
		return fmt.Errorf("stopped before %s, which is unchanged: %w", name, err)
	}

	if err := u.replace(ctx, s, before); ctx.Err() != nil {
		say(u.c, "Interrupted. %s finishes its installation by itself. Repeat this command to go on.", name)
		return context.Cause(ctx)
	} else if err != nil {
		return fmt.Errorf("stopped at %s: %w%s\n\n%s", name, err, h.log(ctx), u.wayBack(s, before))
	}
	return nil
}

func (u *upgrade) replace(ctx context.Context, s plan.Step, before api.ClusterStatus) error {
	h := u.hosts[s.Node.ID]
	late := fmt.Errorf("its daemon has not started within %s", u.o.timeout)
	starting, cancel := context.WithTimeoutCause(ctx, u.o.timeout, late) // systemd waits for ever
	defer cancel()

	var err error
	if s.Install != nil {
		err = h.install(starting, u.src, *s.Install, u.sent[s.Node.ID])
	} else {
		err = h.do(starting, "restart", h.Unit())
	}
	if err != nil {
		return err
	}

	return u.awaitWell(ctx, func() error { return u.check(ctx, h, s.Node.ID, before) })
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
	return strings.TrimSpace(text) + u.backupNote()
}
