package setup

import (
	"bytes"
	"context"
	"fmt"
	"net"
	"slices"
	"strings"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/problem"
	"github.com/minictl/minictl/cmd/internal/cli/console"
	"github.com/minictl/minictl/cmd/internal/cli/doctor"
)

// publishedPortsNote is for users who know Docker, where a firewall that forwards containers' traffic leaves all their ports open.
const publishedPortsNote = "This opens no other port: one that a container or a service publishes stays closed until you open it."

// askFirewall reports whether the user agrees to the plan's change of the firewall.
func (a *addition) askFirewall(ctx context.Context) (bool, error) {
	if a.plan.Firewall == nil {
		return false, nil
	}

	agreed, err := a.consent(ctx, a.host.Firewall+" is active.", a.plan.Firewall.String()+"\n\n"+publishedPortsNote)
	if err == nil && !agreed {
		a.c.Warn([]string{fmt.Sprintf("%s is left as it is. If it blocks minictl, add --open-firewall", a.host.Firewall)})
	}
	return agreed, err
}

// consent asks about a change of the firewall, unless a flag has answered.
func (a *addition) consent(ctx context.Context, why, change string) (bool, error) {
	if a.o.OpenFirewall != nil {
		return *a.o.OpenFirewall, nil
	}
	question := fmt.Sprintf("%s\n\n    %s\n\nOpen the firewall of %s in this way?", why, change, a.plan.Name)
	return a.o.agree(ctx, a.c, console.Printable(question), false)
}

// openFirewall makes the plan's change. The host's daemon must be installed.
func (a *addition) openFirewall(ctx context.Context) (err error) {
	change := a.plan.Firewall
	say(a.c, "Opening the firewall: %s\n%s", change, publishedPortsNote)
	if change.Command != "" {
		err = a.host.do(ctx, "firewall", change.Command)
	} else {
		err = a.openByDaemon(ctx, change.Config)
	}
	if err != nil {
		return fmt.Errorf("open the firewall: %w", err)
	}
	return nil
}

// openByDaemon restarts the daemon with a new daemon.json, and looks for its rules.
func (a *addition) openByDaemon(ctx context.Context, config []byte) error {
	const candidate = "/etc/minictl/daemon.json.new"
	h := a.host
	if err := h.write(ctx, candidate, len(config), bytes.NewReader(config)); err != nil {
		return err
	}
	if err := h.do(ctx, "configure", h.Program, candidate, h.Unit()); err != nil {
		return fmt.Errorf("%w%s", err, h.log(ctx))
	}
	if err := a.awaitDaemon(ctx); err != nil {
		return err
	}

	if err := h.survey(ctx); err != nil {
		return err
	}
	if !h.FirewallOpen { // doctor, who comes next, finds out whether that matters
		a.c.Warn([]string{fmt.Sprintf("the daemon has added no rule to %s: no chain denies by default, or it cannot be changed%s",
			h.Firewall, h.log(ctx))})
	}
	return nil
}

// offer runs one of doctor's commands for the host's firewall, if the user agrees.
func (a *addition) offer(ctx context.Context, why, command string) (ran bool, err error) {
	if agreed, err := a.consent(ctx, why, command); !agreed {
		return false, err
	}

	say(a.c, "Opening the firewall: %s", command)
	if err := a.host.do(ctx, "firewall", command); err != nil {
		return false, fmt.Errorf("open the firewall: %w", err)
	}

	if !strings.HasPrefix(command, "ufw ") && !strings.HasPrefix(command, "firewall-cmd ") {
		a.c.Warn([]string{"that rule lasts only until the host reboots: add it to the firewall's own configuration too"})
	}
	return true, nil
}

// cure offers doctor's commands for the host's firewall, and reports whether it has run any.
func (a *addition) cure(ctx context.Context, report api.DoctorReport) (cured bool) {
	var offered []string
	for _, f := range report.Findings {
		blocked := problem.IsAny(f, problem.Firewall, problem.ProxyFirewall, problem.ControlPort, problem.GossipPort, problem.TunnelPort)
		if !blocked || f.On != a.plan.Name || f.Undo == "" || slices.Contains(offered, f.Cure) {
			continue
		}

		offered = append(offered, f.Cure)
		ran, err := a.offer(ctx, f.Cause, f.Cure)
		if err != nil {
			a.c.Warn([]string{err.Error()})
		}
		cured = cured || ran
	}
	return cured
}

// withCures returns a report that has the cures for the host. A manager's has none of a worker's, since it does not trust those.
func (a *addition) withCures(ctx context.Context, report api.DoctorReport) api.DoctorReport {
	if a.plan.Role != api.RoleWorker || len(report.Findings) == 0 {
		return report
	}

	own, err := a.host.cluster.Doctor(ctx, api.DoctorRequest{})
	if err == nil {
		report.Findings = slices.Concat(report.Findings, own.Findings)
	}
	return report
}

// cureEntry asks the host's doctor why it could not join, and reports whether another attempt is worth it.
func (a *addition) cureEntry(ctx context.Context) bool {
	if a.entrance == "" || ctx.Err() != nil {
		return false
	}

	req := api.DoctorRequest{Host: a.entrance, Encrypt: a.plan.Encrypt}
	if addr, _, err := net.SplitHostPort(a.entrance); err == nil {
		req.Host = addr
	}

	report, err := a.host.cluster.Doctor(ctx, req)
	if err != nil || len(report.Findings) == 0 {
		return false
	}
	if a.cure(ctx, report) {
		return true
	}

	report.Self, report.Steps = "", nil
	doctor.Write(a.c, report, req)
	return false
}
