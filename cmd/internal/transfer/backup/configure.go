package backup

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/apierror"
	"github.com/minictl/minictl/cmd/internal/transfer"
	"github.com/minictl/minictl/cmd/internal/transfer/backup/restic"
)

// BackupConfigure stores a setting, once a manager has opened or created its repository.
func (b *Backups) BackupConfigure(ctx context.Context, spec api.BackupSpec, progress api.Progress) error {
	next, err := b.newSetting(ctx, spec)
	if err != nil {
		return err
	}

	// The policy can be changed while the repository is out of reach.
	changesAccess := spec.Repository != "" || spec.Password != "" || spec.URLPassword != "" || spec.Env != nil || spec.Options != nil
	if changesAccess {
		opened, err := b.dispatch(ctx, request{Kind: jobOpen, Setting: next, MayCreate: spec.Repository != ""}, progress)
		if err != nil {
			return err
		}
		next.Node = opened.runner.ID
		next.Host = opened.runner.Name
	}

	err = b.updateSetting(ctx, func(s *setting) {
		if !s.hasRepositoryOf(next) {
			*s = setting{Location: next.Location, IsDirectory: next.IsDirectory, Since: time.Now().UTC()}
		}
		s.Sealed = next.Sealed
		s.Policy = next.Policy
		s.Node = next.Node
		s.Host = next.Host
		s.Backups.Failures = min(s.Backups.Failures, 1) // new credentials are tried soon
	})
	if err != nil {
		return err
	}
	b.warnOfLimits(ctx, next, progress)
	return nil
}

// newSetting checks a spec, and fills it in from the present setting or the defaults.
func (b *Backups) newSetting(ctx context.Context, spec api.BackupSpec) (s setting, err error) {
	self := b.cfg.Cluster.Self()
	s = setting{Policy: api.DefaultBackupPolicy(), Node: self.ID, Host: self.Name}
	repo := restic.Repository{Location: spec.Repository}
	if spec.Repository == "" {
		if s, err = b.loadSetting(ctx, store.ReadFromLeader); err != nil {
			return s, err
		}
		if repo, err = b.unseal(s); err != nil {
			return s, err
		}
	}

	if spec.URLPassword != "" {
		repo.Location = strings.Replace(repo.String(), "***", spec.URLPassword, 1)
	}
	repo.Password = cmp.Or(spec.Password, repo.Password)
	if spec.Env != nil {
		repo.Env = spec.Env
	}
	if spec.Options != nil {
		repo.Options = spec.Options
	}
	if spec.Policy != nil {
		s.Policy = *spec.Policy
	}
	if err := cmp.Or(repo.Validate(), validatePolicy(s.Policy)); err != nil {
		return s, apierror.Invalid("%v", err)
	}

	plain, _ := json.Marshal(repo) // only text
	if len(plain) > api.MaxBackupCredentials {
		return s, apierror.Invalid("the repository's credentials have more than %d bytes", api.MaxBackupCredentials)
	}
	s.Location = repo.String()
	s.IsDirectory = repo.Directory() != ""
	s.Sealed, err = b.cfg.Sealer.Seal(plain)
	return s, err
}

func validatePolicy(p api.BackupPolicy) error {
	switch {
	case p.Every != 0 && (p.Every < api.MinBackupInterval || p.Every > api.MaxBackupInterval):
		return fmt.Errorf("cannot take a backup every %s: want 1m to 366d, or 0 for no schedule", p.Every)
	case min(p.Keep.Last, p.Keep.Daily, p.Keep.Weekly, p.Keep.Monthly) < 0:
		return errors.New("cannot keep a negative number of backups")
	case p.Keep.Last == 0 && !p.Keep.All:
		return errors.New("the last backup is always kept: --keep-last must be at least 1")
	}
	return nil
}

// warnOfLimits says which managers could not stand in for the one that takes the backups.
func (b *Backups) warnOfLimits(ctx context.Context, s setting, progress api.Progress) {
	if s.IsDirectory {
		printf(progress, "The repository is a directory of %s. No backup is taken while that host is down, and the backups are lost "+
			"with it unless the directory is on another machine's disk.", s.Host)
		return
	}

	var lacking []string
	for _, manager := range b.runnersFor(s) {
		if isInstalled, err := transfer.Call(ctx, b.cfg.Peers, callHasRestic, string(manager.ID), struct{}{}); err == nil && !isInstalled {
			lacking = append(lacking, manager.Name)
		}
	}
	if len(lacking) > 0 {
		printf(progress, "Warning: %s cannot stand in for %s without restic. %s", strings.Join(lacking, ", "), s.Host, installAdvice)
	}
}

// BackupDisable deletes the setting. The repository stays as it is.
func (b *Backups) BackupDisable(ctx context.Context) error {
	return b.updateSetting(ctx, func(s *setting) { *s = setting{} })
}
