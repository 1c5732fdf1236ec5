package setup

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/cli/setup/plan"
)

// This file has the client's part in a switch to another protocol. The hosts do the rest by themselves; see package upgrade.

const (
	// armingTime is how far ahead the switch is set on a fast connection, so that all hosts get the order in time, or none keeps it.
	armingTime = 5 * time.Second
	// wayBackTime is how long after its timeout a host may take to go back.
	wayBackTime = 2 * time.Minute
)

// switchCommand runs `minictl daemon switch` of the installed program.
func (h *host) switchCommand(ctx context.Context, args ...string) (string, error) {
	return h.session.Run(ctx, nil, slices.Concat([]string{h.Program, "daemon", "switch"}, args)...)
}

func (h *host) switchStatus(ctx context.Context) (status api.SwitchStatus, err error) {
	ctx, cancel := context.WithTimeout(ctx, statusLimit)
	defer cancel()

	out, err := h.switchCommand(ctx, "status")
	if err != nil {
		return status, err
	}
	err = json.Unmarshal([]byte(out), &status)
	return status, err
}

// try has a step's program try its migrations on the host. It sends the program if need be, but does not install it.
func (u *upgrade) try(ctx context.Context, s plan.Step) (api.SwitchTrial, error) {
	h := u.hosts[s.Node.ID]
	say(u.c, "Trying minictl %s on %s", u.src.Version, s.Node.Name)

	if s.Install == nil {
		return parseTrial(h.switchCommand(ctx, append([]string{"try"}, u.choices()...)...))
	}
	if err := u.send(ctx, s); err != nil {
		return api.SwitchTrial{}, err
	}
	args := append([]string{"try", s.Install.File.Format, u.sent[s.Node.ID], h.Program}, u.choices()...)
	return parseTrial(h.session.Script(ctx, steps, args...))
}

// parseTrial reads the result of `minictl daemon switch try`.
func parseTrial(out string, failure error) (trial api.SwitchTrial, err error) {
	if failure != nil {
		return trial, failure
	}
	err = json.Unmarshal([]byte(out), &trial)
	return trial, err
}

// onAll calls do for all steps at once. Its error names the hosts.
func (u *upgrade) onAll(todo []plan.Step, do func(plan.Step, *host) error) error {
	errs := make([]error, len(todo))
	var running sync.WaitGroup
	for i, s := range todo {
		running.Go(func() {
			if err := do(s, u.hosts[s.Node.ID]); err != nil {
				errs[i] = fmt.Errorf("%s: %w", s.Node.Name, err)
			}
		})
	}
	running.Wait()
	return errors.Join(errs...)
}

// prepare installs the release on hosts that go on with the cluster's until they switch.
func (u *upgrade) prepare(ctx context.Context, todo []plan.Step) error {
	err := u.onAll(todo, func(s plan.Step, h *host) error {
		if s.Install == nil {
			return nil
		}
		if err := h.awaitInstaller(ctx); err != nil {
			return err
		}

		tooSlow := fmt.Errorf("it is not installed after %s: give a slow host a longer --timeout", u.o.timeout)
		installing, cancel := context.WithTimeoutCause(ctx, u.o.timeout, tooSlow)
		defer cancel()
		return h.install(installing, u.src, *s.Install, u.sent[s.Node.ID])
	})
	if err != nil {
		return fmt.Errorf("the installation failed, and no host has switched. Mend the cause and repeat this command:\n%w", err)
	}
	return nil
}

// prepareOnly installs the release on some hosts, and says what is left to do.
func (u *upgrade) prepareOnly(ctx context.Context, todo []plan.Step) error {
	if err := u.prepare(ctx, todo); err != nil {
		return err
	}
	for _, s := range todo {
		say(u.c, "%s is prepared, and goes on with minictl %s.", s.Node.Name, s.Node.Version)
	}
	say(u.c, "Hosts switch to minictl %s only all together. To prepare the others and switch, run `minictl cluster upgrade`.", u.src.Version)
	return nil
}

// switchAll moves the whole cluster to another protocol.
func (u *upgrade) switchAll(ctx context.Context, todo []plan.Step) error {
	say(u.c, "Installing minictl %s on all hosts", u.src.Version)
	if err := u.prepare(ctx, todo); err != nil {
		return err
	}

	if err := u.openClosingPorts(ctx, todo); err != nil {
		return err
	}

	before, err := u.awaitIdle(ctx)
	if err != nil {
		return fmt.Errorf("all hosts are prepared, but none has switched: %w. Repeat this command later", err)
	}
	if err := u.arm(ctx, todo, u.without); err != nil {
		return err
	}
	say(u.c, "Switching all hosts. They go on by themselves if this command is interrupted.")
	if err := u.awaitSwitch(ctx, todo); err != nil {
		return err
	}

	err = u.awaitWell(ctx, func() error {
		for _, s := range todo {
			if err := u.check(ctx, u.hosts[s.Node.ID], s.Node.ID, before); err != nil {
				return fmt.Errorf("%s is not well: %w", s.Node.Name, err)
			}
		}
		return nil
	})
	if err != nil {
		return fmt.Errorf("all hosts have switched to minictl %s, but %w\nSee `minictl cluster status`.%s", u.src.Version, err, u.backupNote())
	}
	return nil
}

// switchLate brings a host that has missed its cluster's switch to the cluster's protocol.
func (u *upgrade) switchLate(ctx context.Context, s plan.Step, before api.ClusterStatus) error {
	todo := []plan.Step{s}
	if err := u.prepare(ctx, todo); err != nil {
		return err
	}
	if err := u.openClosingPorts(ctx, todo); err != nil {
		return err
	}
	if err := u.arm(ctx, todo, nil); err != nil {
		return err
	}
	if err := u.awaitSwitch(ctx, todo); err != nil {
		return err
	}
	if err := u.awaitWell(ctx, func() error { return u.check(ctx, u.hosts[s.Node.ID], s.Node.ID, before) }); err != nil {
		return fmt.Errorf("%s has switched, but is not well: %w", s.Node.Name, err)
	}
	return nil
}

// awaitIdle waits for the work that a restart of all daemons would interrupt, and returns the cluster's status then.
func (u *upgrade) awaitIdle(ctx context.Context) (st api.ClusterStatus, err error) {
	var announced string
	err = await(ctx, u.o.timeout, func() (err error) {
		if st, err = u.cluster.Status(ctx); err != nil {
			return err
		}

		work := u.workUnderWay(ctx, st)
		if work == "" {
			return plan.CheckManager(st)
		}
		if work != announced {
			say(u.c, "Waiting for %s", work)
			announced = work
		}
		return fmt.Errorf("%s has not ended", work)
	})
	return st, err
}

// workUnderWay names a deploy, an update, a transfer or a backup that is running, or returns "". Jobs go on without their daemon.
// A release that does not know a question cannot report such work.
func (u *upgrade) workUnderWay(ctx context.Context, st api.ClusterStatus) string {
	if backups, err := u.cluster.BackupStatus(ctx); err == nil && backups.Running {
		return "the off-site backup"
	}

	evacuation, _ := u.cluster.Evacuation(ctx, st.Self)
	for _, work := range evacuation.Busy {
		for _, kind := range []string{"the deploy of ", "the update of ", "the transfer of "} {
			if strings.HasPrefix(work, kind) {
				return work
			}
		}
	}
	return ""
}

// arm orders the switch on all hosts for one moment, or on none. It gives each a delay, since their clocks may differ.
func (u *upgrade) arm(ctx context.Context, todo []plan.Step, without []string) error {
	// This also renews the logins that were lost, and shows how long a command takes on the slowest host.
	began := time.Now()
	err := u.onAll(todo, func(_ plan.Step, h *host) error {
		_, err := h.switchStatus(ctx)
		return err
	})
	if err != nil {
		return fmt.Errorf("no host has switched. Mend the cause and repeat this command:\n%w", err)
	}

	delay := (armingTime + 3*time.Since(began)).String()
	args := []string{"--at", delay, "--timeout", u.o.timeout.String(), "--without", strings.Join(without, ",")}
	args = append(args, u.choices()...)
	err = u.onAll(todo, func(_ plan.Step, h *host) error {
		_, err := h.switchCommand(ctx, append([]string{"arm", h.Unit()}, args...)...)
		return err
	})
	if err == nil {
		return nil
	}

	cancelling, cancel := context.WithTimeout(context.WithoutCancel(ctx), statusLimit)
	defer cancel()
	_ = u.onAll(todo, func(_ plan.Step, h *host) error { // a host that still switches finds no cluster, and goes back
		_, err := h.switchCommand(cancelling, "--cancel")
		return err
	})
	return fmt.Errorf("the switch was called off. Mend the cause and repeat this command:\n%w", err)
}

// awaitSwitch waits until each host has switched or gone back, and fails unless all have switched.
func (u *upgrade) awaitSwitch(ctx context.Context, todo []plan.Step) error {
	var outcomes sync.Map // of api.SwitchStatus, by node ID
	undecided := u.onAll(todo, func(s plan.Step, h *host) error {
		return await(ctx, u.o.timeout+wayBackTime, func() error {
			status, err := h.switchStatus(ctx)
			if err != nil {
				return err
			}
			if status.State != api.SwitchDone && status.State != api.SwitchWaiting {
				return fmt.Errorf("its switch is in the state %q", status.State)
			}
			outcomes.Store(s.Node.ID, status)
			return nil
		})
	})
	if ctx.Err() != nil {
		say(u.c, "Interrupted. The hosts switch or go back by themselves. Repeat this command to see which.")
		return context.Cause(ctx)
	}

	var failures []string
	for _, s := range todo {
		outcome, _ := outcomes.Load(s.Node.ID)
		if status, _ := outcome.(api.SwitchStatus); status.State == api.SwitchWaiting {
			reason := status.Reason(u.hosts[s.Node.ID].Unit())
			failures = append(failures, fmt.Sprintf("%s went back to minictl %s: %s", s.Node.Name, status.Version, reason))
		}
	}
	if undecided == nil && len(failures) == 0 {
		return nil
	}

	verdict := "the switch has not succeeded on all hosts"
	if len(failures) == len(todo) {
		verdict = "the switch has failed, and nothing is lost"
	}
	if undecided != nil {
		failures = append(failures, strings.Split(undecided.Error(), "\n")...)
	}
	return fmt.Errorf("%s:\n  - %s\n`journalctl -u %s` on a host has more. Mend the cause and repeat this command",
		verdict, strings.Join(failures, "\n  - "), u.hosts[todo[0].Node.ID].Unit())
}

// checkNoSwitch refuses to plan while a host is switching, because its version does not say yet what it will run.
func (u *upgrade) checkNoSwitch(ctx context.Context, m plan.Member) error {
	if m.Host.Version != u.src.Version || m.Host.Status == nil {
		return nil
	}

	status, err := u.hosts[m.Node.ID].switchStatus(ctx)
	switch {
	case err != nil:
		return err
	case status.State == api.SwitchArmed:
		return errors.New("it is set to switch: wait for that, or run `minictl daemon switch --cancel` there")
	case status.State == api.SwitchProbation || status.State == api.SwitchMigrating:
		return errors.New("it is switching, which ends or goes back by itself: repeat this command in a minute")
	}
	return nil
}

// choices returns the flags of `daemon switch` that decide what the migrations do.
func (u *upgrade) choices() []string {
	if u.allowPlainText {
		return []string{"--encrypt=false"}
	}
	return nil
}
