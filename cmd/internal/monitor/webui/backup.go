package webui

import (
	"context"
	"slices"
	"time"

	"github.com/containerd/errdefs"
	"github.com/docker/go-units"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/apierror"
	"github.com/minictl/minictl/cmd/internal/api/problem"
	"github.com/minictl/minictl/cmd/internal/monitor/overview"
)

// backupsTimeout keeps a manager that does not say whether it is taking a backup from holding up the page.
const backupsTimeout = time.Second

// backups is the page's section on off-site backups. It has only the headlines of their problems: the causes may name the
// repository, and are among the findings.
type backups struct {
	api.BackupStatus
	Unavailable string // why there is no status

	Taken, Due, Verified moment
	Size, Interval       string
}

func showBackups(ctx context.Context, cfg Config, v overview.View) *backups {
	if cfg.Backups == nil || v.OnWorker() {
		return nil
	}

	ctx, cancel := context.WithTimeout(ctx, backupsTimeout)
	defer cancel()
	status, err := cfg.Backups(ctx)
	if errdefs.IsConflict(err) {
		return &backups{Unavailable: "None are set up. To choose a repository: `minictl backup init REPOSITORY --password-file FILE`"}
	}
	if err != nil {
		return &backups{Unavailable: "Their state is unknown: " + apierror.Sentence(err)}
	}

	if !cfg.HasLogin {
		status.Repository = ""
	}

	b := &backups{BackupStatus: status, Due: future(v.At, status.Next), Verified: past(v.At, status.Checked)}
	if status.Every > 0 {
		b.Interval = api.CopySchedule{Every: status.Every}.Interval()
	}
	if status.Last != nil {
		b.Taken = past(v.At, status.Last.Time)
		b.Size = units.HumanSize(float64(status.Last.Size))
	}
	return b
}

// withoutRepository replaces the causes that may name the backups' repository, as restic's errors do.
func withoutRepository(findings []api.Finding) []api.Finding {
	findings = slices.Clone(findings) // other readers share the view
	for i, f := range findings {
		if problem.IsAny(f, problem.BackupFailed, problem.BackupLate, problem.BackupDamaged, problem.BackupUnchecked, problem.BackupHostGone) {
			findings[i].Cause = f.Headline + ". `minictl backup status` says more."
		}
	}
	return findings
}
