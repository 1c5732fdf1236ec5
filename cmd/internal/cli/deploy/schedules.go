package deploy

import (
	"context"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/cli/xcopies"
)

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
