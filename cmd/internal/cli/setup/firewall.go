package setup

import (
	"context"
	"fmt"
	"net"
	"slices"
	"strings"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/cli/console"
	"github.com/minictl/minictl/cmd/internal/cli/doctor"
)

// openFirewall offers the plan's command.
func (a *addition) openFirewall(ctx context.Context) error {
	if a.plan.Firewall == "" {
		return nil
	}

	opened, err := a.offer(ctx, a.host.Firewall+" is active.", a.plan.Firewall)
	if err == nil && !opened {
		a.c.Warn([]string{fmt.Sprintf("%s is left as it is. If it blocks minictl, add --open-firewall", a.host.Firewall)})
	}
	return err
}

// offer runs a command that opens the host's firewall, if the user agrees.
func (a *addition) offer(ctx context.Context, why, command string) (ran bool, err error) {
	if a.o.OpenFirewall != nil {
		ran = *a.o.OpenFirewall
	} else {
		question := fmt.Sprintf("%s\n\n    %s\n\nOpen the firewall of %s with this command?", why, command, a.plan.Name)
		ran, err = a.o.agree(ctx, a.c, console.Printable(question), false)
	}
	if !ran {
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
		blocked := slices.Contains([]string{"firewall", "proxy-firewall", "control-port", "gossip-port", "tunnel-port"}, f.Kind)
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
