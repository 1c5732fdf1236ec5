package backup

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/apierror"
	"github.com/minictl/minictl/cmd/internal/transfer/backup/history"
	"github.com/minictl/minictl/cmd/internal/transfer/backup/restic"
	"github.com/minictl/minictl/cmd/internal/transfer/backup/site"
	"github.com/minictl/minictl/cmd/internal/transfer/snapshot"
	"github.com/minictl/minictl/runtime/image/bundle"
)

// restorer reads one backup. It implements site.Data.
type restorer struct {
	*job
	chosen   history.Backup
	saved    *site.Saved
	manifest *site.Manifest // saved, in today's form; only the restore of a whole backup needs it
	batches  *batchReader   // nil if only one volume is read
}

// restore plans a restore, and carries it out unless the job asks only for the plan.
func (j *job) restore(ctx context.Context) error {
	req := j.Restore
	unfinished := j.Setting.Restore
	if unfinished != nil && req.Volume == "" && !req.NamesOne() && req.Cluster == "" {
		req.ID = unfinished.Backup
	}
	chosen, notes, err := history.Choose(j.existing, req)
	if err != nil {
		return errors.Join(j.listErr, err)
	}
	if j.listErr != nil {
		notes = append(notes, fmt.Sprintf("Warning: there may be a later backup, but %v.", j.listErr))
	}
	if req.Volume == "" && len(chosen.Lost) > 0 {
		return fmt.Errorf("backup %s cannot be restored whole, because the snapshots of %s were removed from the repository. "+
			"Choose another with --at, or restore its other volumes one by one:\n    minictl backup restore VOLUME --at %[1]s --as NAME",
			chosen.ID, strings.Join(chosen.Lost, ", "))
	}

	r := &restorer{job: j, chosen: chosen}
	if req.As == "" && !req.Only {
		r.batches = &batchReader{dir: j.cfg.Dir, dumpAll: j.repo.DumpAll, snapshots: chosen.Snapshots, wasTried: map[string]bool{}}
		defer r.batches.close()
	}
	if err := r.readManifest(ctx); err != nil {
		return fmt.Errorf("read backup %s: %w", chosen.ID, err)
	}
	if req.Volume != "" {
		err = r.restoreVolume(ctx)
	} else {
		err = r.restoreSite(ctx)
	}
	j.result.Plan.Backup = chosen.Backup
	j.result.Plan.Notes = append(j.result.Plan.Notes, notes...)
	return err
}

func (r *restorer) dump(ctx context.Context, file string, w io.Writer) error {
	if slices.Contains(r.chosen.Lost, file) {
		return fmt.Errorf("the snapshot of %s was removed from the repository: choose another backup with --at", file)
	}
	if r.batches != nil {
		if contents := r.batches.find(ctx, file); contents != nil {
			_, err := io.Copy(w, contents)
			return err
		}
	}

	err := r.repo.Dump(ctx, r.chosen.Snapshots[file], file, w)
	if errors.Is(err, restic.ErrDamaged) && strings.HasPrefix(file, "volume-") {
		return fmt.Errorf("%w. To get the files that are intact, in an empty directory:\n"+
			"    restic restore --no-lock --target . --include /%s %.12s; tar -x --ignore-zeros --numeric-owner -f %[2]s",
			err, file, r.chosen.Snapshots[file])
	}
	return err
}

func (r *restorer) readManifest(ctx context.Context) (err error) {
	var encoded bytes.Buffer
	if r.planned != nil && r.planned.backupID == r.chosen.ID {
		encoded.Write(r.planned.manifest)
	} else if err := r.dump(ctx, history.ManifestFile, &encoded); err != nil {
		return err
	}

	if r.Kind == jobPlan && r.Restore.Volume != "" && r.listErr == nil {
		r.lastPlan.keep(&planInput{setting: r.Setting, snapshots: r.snapshots, backupID: r.chosen.ID, manifest: encoded.Bytes()})
	}
	r.saved, err = site.Decode(encoded.Bytes(), r.cfg.MigrateVolume)
	return err
}

// migrate sets r.manifest, and returns what the user will notice of the migrations.
func (r *restorer) migrate(ctx context.Context) (changes []string, err error) {
	notify := func(change string) { changes = append(changes, "The backup is of an earlier release. "+change) }
	r.manifest, err = r.saved.Migrated(ctx, r.cfg.Site.Kinds, func(ctx context.Context, pairs []store.Pair) ([]store.Pair, error) {
		return r.cfg.Migrate(ctx, pairs, restoreSealer{Sealer: r.cfg.Sealer, saved: r.saved}, notify)
	})
	return changes, err
}

// restoreSealer seals with this cluster's key. It opens the backup's values too, whose keys the cluster gets only during the restore.
type restoreSealer struct {
	Sealer
	saved *site.Saved
}

func (s restoreSealer) Open(sealed []byte) ([]byte, error) {
	if plain, err := s.saved.Open(sealed); err == nil {
		return plain, nil
	}
	return s.Sealer.Open(sealed)
}

func (r *restorer) restoreVolume(ctx context.Context) error {
	name := r.Restore.Volume
	var hosts []string
	var matches []snapshot.Exported
	for _, saved := range r.saved.Copies {
		if !slices.Contains(saved.Names(), name) {
			continue
		}
		hosts = append(hosts, saved.Host)
		if r.Restore.From == "" || r.Restore.From == saved.Host {
			matches = append(matches, saved)
		}
	}
	if len(matches) != 1 {
		return fmt.Errorf("backup %s has the volume %s of %s: choose one with --from HOST", r.chosen.ID, name, strings.Join(hosts, " and of "))
	}

	from := snapshot.Archives{Exported: matches[0], Write: r.dump}
	from.ID = r.chosen.ID // messages quote this ID as the value for --at
	req := api.VolumeRestoreRequest{CopyRef: api.CopyRef{Volume: name, Only: r.Restore.Only}, To: r.Restore.To, As: r.Restore.As}
	if r.Kind == jobPlan {
		plan, err := r.cfg.Copies.PlanImport(ctx, from, req)
		r.result.Plan.Volume = &plan
		return err
	}
	return r.cfg.Copies.Import(ctx, from, req, r.progress)
}

func (r *restorer) restoreSite(ctx context.Context) error {
	changes, err := r.migrate(ctx)
	if err != nil {
		return fmt.Errorf("convert backup %s for this release: %w", r.chosen.ID, err)
	}
	for _, name := range r.Restore.Skip {
		if err := r.manifest.Skip(name); err != nil {
			return err
		}
	}
	if len(r.manifest.Services) > 0 && !r.cfg.Cluster.Clustered() {
		return errors.New("the backup has services, and this host is in no cluster. First run:\n    minictl cluster init")
	}
	present, err := r.cfg.Site.ReadPresent(ctx)
	if err != nil {
		return r.cfg.Explain("read the cluster's state", err)
	}
	plan, err := site.NewPlan(r.manifest, present, r.choices())
	if err != nil {
		return err
	}
	if err := r.cfg.Site.CheckHosts(ctx, plan); err != nil {
		return err
	}
	policy, note := r.choosePolicy()
	r.result.Plan = plan.Summary
	r.result.Plan.Notes = append(r.result.Plan.Notes, changes...)
	if note != "" && !plan.Choices.Rehearsal {
		r.result.Plan.Notes = append(r.result.Plan.Notes, note)
	}
	if r.Kind == jobPlan {
		return nil
	}

	if err := r.updateSetting(ctx, func(s *setting) { s.Restore = &plan.Choices }); err != nil {
		return err
	}
	if err := r.cfg.Site.Restore(ctx, plan, r, r.progress); err != nil {
		return fmt.Errorf("%s\nThe restore has not finished. Repeat it, if need be with --skip VOLUME, SERVICE or images:\n"+
			"    minictl backup restore", apierror.Sentence(err))
	}
	err = r.updateSetting(ctx, func(s *setting) {
		s.Restore = nil
		if !s.hasRepositoryOf(r.Setting) {
			return
		}
		if s.Policy == r.Setting.Policy { // a change during the restore stays
			s.Policy = policy
		}
		s.Since = time.Now().UTC()
		s.Backups = attempts{Succeeded: s.Since} // the repository has all that the cluster has
		if !r.chosen.Own {
			s.Predecessor = r.chosen.Cluster
			s.RestoredAsOf = r.chosen.Time
		}
	})
	if err != nil {
		return err
	}

	printf(r.progress, "Waiting for the services to run")
	if err := r.cfg.Site.AwaitServices(ctx, plan); err != nil {
		return explainBlock(err, plan.Choices)
	}
	printf(r.progress, "Restored backup %s.", r.chosen.ID)
	return nil
}

// explainBlock adds a rehearsal's block of the outside, as a possible cause, to the error of services that do not run.
func explainBlock(err error, choices site.Choices) error {
	if !choices.BlocksOutside {
		return err
	}
	return fmt.Errorf("%w\nA service that needs another machine fails here, because this rehearsal blocks the outside.\n%s",
		err, api.HowToAllowOutside)
}

// choosePolicy returns the backup schedule and retention to use after the restore. The policy in the backup applies,
// unless the user has changed this cluster's policy from the default.
func (r *restorer) choosePolicy() (policy api.BackupPolicy, note string) {
	own, saved := r.Setting.Policy, r.manifest.Policy
	switch {
	case saved == nil:
		return own, "The backup does not say how often backups were taken, and how many were kept. See minictl backup status."
	case *saved == own:
		return own, ""
	case own == api.DefaultBackupPolicy():
		return *saved, "Backups are taken and kept as in the lost cluster."
	}
	return own, "Backups are taken and kept as this cluster was told, and not as in the lost one."
}

// choices returns the stored choices of an interrupted restore, so that the restore resumes. If the user asks for
// another backup or other hosts, or newly for a rehearsal, the restore starts over with the requested choices.
func (r *restorer) choices() site.Choices {
	requested := site.Choices{Backup: r.chosen.ID, Hosts: r.Restore.Hosts, Rehearsal: r.Restore.Rehearsal}
	requested.BlocksOutside = r.Restore.Rehearsal && !r.Restore.AllowOutside
	if r.Setting.Restore == nil {
		return requested
	}

	earlier := *r.Setting.Restore
	if earlier.Rehearsal && !requested.Rehearsal { // a forgotten flag must not make a rehearsal real
		requested.Rehearsal = true
		requested.BlocksOutside = earlier.BlocksOutside
	}
	if earlier.Backup != requested.Backup || earlier.Rehearsal != requested.Rehearsal {
		return requested
	}
	for lost, successor := range requested.Hosts {
		if earlier.Hosts[lost] != successor {
			return requested
		}
	}
	earlier.BlocksOutside = requested.BlocksOutside
	return earlier
}

// RestoreVolumes implements site.Data.
func (r *restorer) RestoreVolumes(ctx context.Context, saved snapshot.Exported, nodeID string) error {
	return r.cfg.Copies.Install(ctx, snapshot.Archives{Exported: saved, Write: r.dump}, nodeID, r.progress)
}

// RestoreImages implements site.Data.
func (r *restorer) RestoreImages(ctx context.Context, all []bundle.Image) error {
	if len(all) == 0 {
		return nil
	}
	printf(r.progress, "Restoring the images")

	// Layers are read in any order, so buffer the archive in a file.
	spool, err := newSpool(ctx, r.cfg.Dir, func(ctx context.Context, w io.Writer) error { return r.dump(ctx, history.ImagesFile, w) })
	if err != nil {
		return err
	}
	defer spool.Close()
	return r.cfg.Images.RestoreBundle(ctx, all, io.NewSectionReader(spool, 0, math.MaxInt64))
}
