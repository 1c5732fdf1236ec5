package backup

import (
	"context"
	"encoding/json"
	"fmt"
	"time"

	"github.com/minictl/minictl/cluster/data/authz"
	"github.com/minictl/minictl/cluster/data/kinds"
	"github.com/minictl/minictl/cluster/data/node"
	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/apierror"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/cmd/internal/transfer"
	"github.com/minictl/minictl/cmd/internal/transfer/backup/restic"
	"github.com/minictl/minictl/cmd/internal/transfer/backup/site"
)

const (
	keyPrefix  = "backup/"
	keySetting = keyPrefix + "repository"
)

// Kinds declares how the cluster's store treats the setting.
func Kinds() kinds.Table {
	return kinds.Table{{
		Key:      keyPrefix,
		Noun:     "off-site backup",
		Access:   authz.Rule{Manager: authz.Always, Worker: authz.Never, Read: authz.Hidden},
		Backup:   kinds.SameCluster,
		Takeover: kinds.Merged,
		Leave:    kinds.Kept,
		Events:   kinds.Silent,
		Removal:  "minictl backup disable%.0s", // it takes no name
	}}
}

// setting is the stored backup configuration, with the outcomes of the latest backups and checks.
type setting struct {
	Location string           `json:"location"` // without a password; empty if there is no setting
	Sealed   []byte           `json:"sealed"`   // a restic.Repository
	Policy   api.BackupPolicy `json:"policy"`
	// Node is the manager that is asked first, and Host its name. If the repository is a directory, no other is asked.
	Node        node.ID `json:"node"`
	Host        string  `json:"host"`
	IsDirectory bool    `json:"isDirectory,omitempty"`
	// Since is when the repository was chosen, or the cluster last had nothing to back up.
	Since time.Time `json:"since"`

	Backups attempts    `json:"backups,omitzero"`
	Last    *api.Backup `json:"last,omitempty"`
	LeftOut []string    `json:"leftOut,omitempty"`
	Files   []string    `json:"files,omitempty"` // as the last backup has found them; see snapshot.Exports

	Checks       attempts `json:"checks,omitzero"`
	PartsChecked int      `json:"partsChecked,omitempty"`
	// Damage describes the corruption that a check has found. Only a check of all data clears it.
	Damage string `json:"damage,omitempty"`

	// Restore is set from the start of a whole backup's restore to its end. Predecessor is the cluster that took that backup.
	Restore      *site.Choices `json:"restore,omitempty"`
	Predecessor  string        `json:"predecessor,omitempty"`
	RestoredAsOf time.Time     `json:"restoredAsOf,omitzero"` // the time of that backup
}

var errNotSetUp = apierror.Conflict("off-site backups are not set up. To choose a repository:\n" +
	"    minictl backup init REPOSITORY --password-file FILE")

func (b *Backups) loadSetting(ctx context.Context, fresh bool) (s setting, err error) {
	ctx, cancel := context.WithTimeout(ctx, transfer.CallTimeout)
	defer cancel()
	if _, err := store.GetJSON(ctx, b.cfg.Store, keySetting, fresh, &s); err != nil {
		return s, b.cfg.Explain("read the setting of backups", err)
	}
	if s.Location == "" {
		return s, errNotSetUp
	}
	return s, nil
}

// updateSetting changes the stored setting, which is zero if there is none. It deletes a setting that is left without a location.
func (b *Backups) updateSetting(ctx context.Context, change func(*setting)) error {
	ctx, cancel := context.WithTimeout(ctx, transfer.CallTimeout)
	defer cancel()
	_, err := store.Update(ctx, b.cfg.Store, func() (store.Txn, error) {
		var s setting
		unchanged, err := store.GetJSON(ctx, b.cfg.Store, keySetting, store.ReadFromLeader, &s)
		if err != nil {
			return store.Txn{}, err
		}
		change(&s)
		op := store.Op{Key: keySetting, Delete: true}
		if s.Location != "" {
			op, err = object.Put(keySetting, s)
		}
		return store.Txn{If: []store.Cond{unchanged}, Then: []store.Op{op}}, err
	})
	if err != nil {
		return b.cfg.Explain("store the setting of backups", err)
	}
	return b.cfg.Site.Synced(ctx)
}

// recordOutcome is updateSetting, unless the user has chosen another repository since the work began.
func (b *Backups) recordOutcome(ctx context.Context, began setting, change func(*setting)) error {
	return b.updateSetting(ctx, func(s *setting) {
		if s.hasRepositoryOf(began) {
			change(s)
		}
	})
}

func (s setting) hasRepositoryOf(other setting) bool {
	return s.Location == other.Location && (!s.IsDirectory || s.Node == other.Node)
}

func (b *Backups) unseal(s setting) (repo restic.Repository, err error) {
	plain, err := b.cfg.Sealer.Open(s.Sealed)
	if err != nil {
		return repo, fmt.Errorf("decrypt the repository's credentials: %w", err)
	}
	err = json.Unmarshal(plain, &repo)
	return repo, err
}
