package deploy

import (
	"context"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/cli/xcopies"
)

// The schedules of copies (x-copies) are part of a release, and the cluster sets them. If a host is too old for that, the plan has
// no Schedules, and the client has to do it.

// adoptScheduleChanges prefers the daemon's changes to those that the client has planned.
func (d *deployer) adoptScheduleChanges(plan api.StackPlan) {
	if plan.Schedules == nil {
		return
	}
	d.scheduleChanges = nil
	for _, change := range plan.Schedules {
		d.scheduleChanges = append(d.scheduleChanges, xcopies.Change(change))
	}
}

// setSchedules creates and updates the schedules that the compose files declare, unless the cluster does.
func (d *deployer) setSchedules(ctx context.Context, plan api.StackPlan) error {
	return d.applyScheduleChanges(ctx, func(change xcopies.Change) bool { return plan.Schedules == nil && !change.Ends() })
}

// removeSchedules removes the schedules that the compose files no longer declare, unless the cluster does.
func (d *deployer) removeSchedules(ctx context.Context, plan api.StackPlan) error {
	return d.applyScheduleChanges(ctx, func(change xcopies.Change) bool { return plan.Schedules == nil && change.Ends() })
}

func (d *deployer) applyScheduleChanges(ctx context.Context, include func(xcopies.Change) bool) error {
	for _, change := range d.scheduleChanges {
		if !include(change) {
			continue
		}
		if err := change.Apply(ctx, d.cluster); err != nil {
			return err
		}
	}
	return nil
}

// warnOfRisks names the volumes that a release wants copied, and that could not be brought back. release is nil in a rollback.
func (d *deployer) warnOfRisks(ctx context.Context, release *api.ReleaseSpec) {
	if release == nil {
		return
	}
	var volumes []string
	for _, sched := range release.Schedules {
		volumes = append(volumes, sched.Volume)
	}
	xcopies.WarnOfRisks(ctx, d.cluster, d.console.Err, volumes)
}
