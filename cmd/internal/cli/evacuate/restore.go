package evacuate

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/containerd/errdefs"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/apierror"
)

// This file restores the volumes of a host that is down. The data comes from a copy, which is a snapshot stored on
// another host of the cluster, or from an off-site backup in a repository outside the cluster.

// backupTimeout keeps a repository that does not answer from holding up the restore of copies.
const backupTimeout = 30 * time.Second

// restore is the plan for restoring one copy, which may hold several volumes.
type restore struct {
	api.VolumeRestorePlan
	isOffSite bool
}

func (r restore) volumes() []string { return append([]string{r.Copy.Volume}, r.Copy.With...) }

func (r restore) source() string {
	if r.isOffSite {
		return "off-site backup"
	}
	return "copy"
}

// planRestores gives each of a group's volumes its newest copy.
func (e *evacuation) planRestores(ctx context.Context, g *group) error {
	var all []restore
	for _, name := range g.Volumes {
		newest, err := e.findNewest(ctx, g, name)
		if err != nil {
			return err
		}
		if newest == nil {
			g.empty = append(g.empty, name)
			continue
		}
		// The group's remaining volumes must be restored on the same host.
		g.to = newest.To
		all = append(all, *newest)
	}
	// Normally the user accepts the loss of these volumes at the confirmation prompt. --yes skips the prompt, so the
	// loss must then be accepted with --empty.
	if len(g.empty) > 0 && e.consent.SkipsPrompt() && !e.empty {
		return fmt.Errorf("no other host has a copy of %s: add --empty to start without that data", strings.Join(g.empty, ", "))
	}

	g.restores = withoutOverlaps(all)
	return nil
}

// withoutOverlaps reduces one restore per volume to a list that restores each volume once. A copy of several volumes is
// restored as a whole only if it is the newest copy of each of them.
func withoutOverlaps(all []restore) (chosen []restore) {
	newest := map[string]string{}
	for _, r := range all {
		newest[r.Copy.Volume] = r.Copy.ID
	}

	var covered []string
	for _, r := range all {
		if slices.ContainsFunc(r.Copy.With, func(name string) bool { return newest[name] != r.Copy.ID }) {
			r.Copy.With = nil
		}
		if !slices.Contains(covered, r.Copy.Volume) {
			covered = append(covered, r.volumes()...)
			chosen = append(chosen, r)
		}
	}
	return chosen
}

// findNewest plans the restore of a volume's newest copy, on a host or in an off-site backup. It returns nil for none.
func (e *evacuation) findNewest(ctx context.Context, g *group, name string) (*restore, error) {
	if g.IDs[name] == "" {
		return nil, nil // it was never created
	}
	// LostID selects the copies of this very volume, and not those of another volume with the same name.
	onHost, err := e.cluster.VolumeRestorePlan(ctx, api.VolumeRestoreRequest{CopyRef: api.CopyRef{Volume: name}, To: g.to, LostID: g.IDs[name]})
	offSite, backupErr := e.findBackup(ctx, name, g.to, onHost.Copy.Time)

	switch {
	case offSite != nil:
		return offSite, nil
	case err == nil && backupErr != nil:
		onHost.Notes = append(onHost.Notes, "An off-site backup may be newer: "+apierror.WithoutAdvice(backupErr)+".")
	case errdefs.IsNotFound(err) && backupErr != nil && !e.empty:
		return nil, fmt.Errorf("no host has a copy of %s, but a backup may: %s. Try minictl backup restore %[1]s, or add --empty",
			name, apierror.WithoutAdvice(backupErr))
	case errdefs.IsNotFound(err):
		return nil, nil
	}
	return &restore{VolumeRestorePlan: onHost}, err
}

// findBackup plans a restore from an off-site backup, if that has data from after copied, or returns nil. A backup can
// be newer than all remaining copies, because the copy that it was made from may be on the lost host.
func (e *evacuation) findBackup(ctx context.Context, name, to string, copied time.Time) (*restore, error) {
	ctx, cancel := context.WithTimeout(ctx, backupTimeout)
	defer cancel()
	backups, err := e.listBackups()
	// A backup is dated after the copies that it was made from. So a backup within a minute of the copy is taken to
	// hold the same data. A backup by another cluster (not Own) is only mentioned, and only if there is no copy.
	mayBeNewer := func(b api.Backup) bool {
		return slices.Contains(b.Volumes, name) && (b.Own || copied.IsZero()) && b.Time.After(copied.Add(time.Minute))
	}
	i := slices.IndexFunc(backups, mayBeNewer)
	if i < 0 {
		return nil, err
	}
	if !backups[i].Own {
		return nil, fmt.Errorf("cluster %s has saved a volume of that name", backups[i].Cluster)
	}

	plan, err := e.cluster.BackupRestorePlan(ctx, api.BackupRestoreRequest{CopyRef: api.CopyRef{Volume: name, ID: backups[i].ID}, To: to})
	// Home is the host whose data the restore would replace. Copy.Time is the exact time of the data in the backup.
	if err != nil || plan.Volume.Home != e.host || !plan.Volume.Copy.Time.After(copied) {
		return nil, err
	}
	return &restore{VolumeRestorePlan: *plan.Volume, isOffSite: true}, nil
}

func (e *evacuation) loadBackups(ctx context.Context) ([]api.Backup, error) {
	ctx, cancel := context.WithTimeout(ctx, backupTimeout)
	defer cancel()
	if _, err := e.cluster.BackupStatus(ctx); errdefs.IsConflict(err) {
		return nil, nil // off-site backups are not set up
	}
	return e.cluster.BackupList(ctx)
}

// applyRestore restores exactly the copy that the plan has named, and waits for the result.
func (e *evacuation) applyRestore(ctx context.Context, r restore) error {
	confirmed := api.CopyRef{Volume: r.Copy.Volume, ID: r.Copy.ID, Only: len(r.Copy.With) == 0}
	if r.isOffSite {
		return e.follow(e.cluster.BackupRestore(ctx, api.BackupRestoreRequest{CopyRef: confirmed, To: r.To}))
	}
	confirmed.From = r.Copy.Host
	return e.follow(e.cluster.VolumeRestore(ctx, api.VolumeRestoreRequest{CopyRef: confirmed, To: r.To, With: r.Copy.With, Detach: true}))
}
