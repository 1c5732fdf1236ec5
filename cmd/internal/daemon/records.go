package daemon

import (
	"context"
	"log/slog"

	"github.com/minictl/minictl/cluster/data/keyring"
	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cmd/internal/migrate"
)

// migrateRecords returns the value of cluster.Config.Migrate.
func migrateRecords(log *slog.Logger) func(context.Context, []store.Pair, *keyring.Set) ([]store.Pair, error) {
	notify := func(change string) { log.Warn("the records of an earlier release change", "change", change) }
	return func(ctx context.Context, pairs []store.Pair, sealer *keyring.Set) ([]store.Pair, error) {
		return migrate.Pairs(ctx, pairs, sealer, notify)
	}
}
