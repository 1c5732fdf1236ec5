package daemon

import (
	"context"
	"path/filepath"

	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cmd/internal/migrate"
	"github.com/minictl/minictl/cmd/internal/transfer"
	"github.com/minictl/minictl/cmd/internal/transfer/backup"
	"github.com/minictl/minictl/cmd/internal/transfer/backup/site"
)

func (d *daemon) newBackups() *backup.Backups {
	st := d.cluster.LocalStore.Store()
	return backup.New(backup.Config{
		Log:     d.log.With("component", "backups"),
		Dir:     filepath.Join(d.cfg.DataRoot, "restic"),
		Cluster: d.cluster.View,
		Store:   st,
		Sealer:  d.cluster.Secrets,
		Peers:   d.cluster.Peers,
		Copies:  d.snapshotCoordinator,
		Images:  d.images,
		Explain: d.host.Quorum.Explain,
		Migrate: func(ctx context.Context, pairs []store.Pair, sealer backup.Sealer, notify func(string)) ([]store.Pair, error) {
			return migrate.Pairs(ctx, pairs, sealer, notify)
		},
		MigrateVolume: migrate.Volume,
		Site: &site.Site{
			Store:    st,
			Kinds:    storedKinds(nil, nil),
			Views:    &transfer.ViewLoader{Cluster: d.cluster.View, Store: st, Nodes: d.host.Members},
			Keyring:  d.cluster.Secrets,
			Networks: backupNetworks{d.host.Networks.Reader, d.host.Networks.Global},
			Services: d.services,
			Peers:    d.cluster.Peers,
			Verdicts: d.verdicts,
			Synced:   d.host.Quorum.Synced,
		},
	})
}
