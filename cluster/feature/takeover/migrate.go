package takeover

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"slices"

	"github.com/containerd/errdefs"

	"github.com/minictl/minictl/cluster/data/format"
	"github.com/minictl/minictl/cluster/data/keyring"
	"github.com/minictl/minictl/cluster/data/keyspace"
	"github.com/minictl/minictl/cluster/data/kinds"
	"github.com/minictl/minictl/cluster/data/node"
	"github.com/minictl/minictl/cluster/store"
)

// The store of an abandoned partition may have missed an upgrade, so its leftovers are migrated before they are merged.

// Migration is what a Ledger needs to bring leftovers into today's form.
type Migration struct {
	// Run is core.Config.Migrate. If it is nil, leftovers are merged as they are.
	Run   func(context.Context, []store.Pair, *keyring.Set) ([]store.Pair, error)
	Keys  *keyring.Ring
	Kinds kinds.Table
}

var errStoreNotMigrated = fmt.Errorf("the abandoned partition's objects wait for the cluster's upgrade: %w", errdefs.ErrUnavailable)

// migrateStash migrates the leftovers that have an earlier format than the store. It changes nothing while an upgrade can go back.
func (l *Ledger) migrateStash(ctx context.Context) error {
	if l.migration.Run == nil {
		return nil
	}
	all, err := l.leftovers(func(Leftover) bool { return true })
	if err != nil || len(all) == 0 {
		return err
	}

	current, _, err := format.Read(ctx, l.store, store.ReadLocal)
	if err != nil {
		return err
	}
	if current.Protocol != node.Protocol {
		return errStoreNotMigrated
	}

	behind := map[string][]Leftover{} // by epoch; the leftovers of one epoch have one format
	for _, p := range all {
		if p.Format.Protocol < current.Protocol || p.Format.Migrations < current.Migrations {
			behind[p.Epoch] = append(behind[p.Epoch], p)
		}
	}
	for epoch, before := range behind {
		after, err := l.migration.apply(ctx, before)
		if err != nil {
			return fmt.Errorf("migrate the objects of the abandoned epoch %s: %w", epoch, err)
		}
		if err := l.stash.swap(before, after); err != nil {
			return err
		}
	}
	return nil
}

// apply returns the leftovers of one epoch in today's form. A key keeps its revision, which tells whether the store has seen it.
func (m Migration) apply(ctx context.Context, before []Leftover) ([]Leftover, error) {
	form, err := json.Marshal(before[0].Format)
	if err != nil {
		return nil, err
	}
	pairs := []store.Pair{{Key: keyspace.Format, Value: form}}
	for _, p := range before {
		pairs = append(pairs, p.Pair)
	}

	sealer := keyring.NewSet(m.Keys.Keys())
	migrated, err := m.Run(ctx, pairs, sealer)
	if err != nil {
		return nil, err
	}
	if err := m.Keys.Add(sealer.Keys()...); err != nil {
		return nil, err
	}
	newForm, err := formatOf(migrated)
	if err != nil {
		return nil, err
	}

	var after []Leftover
	source := newestConverted(before, migrated)
	for _, pair := range migrated {
		if !survives(m.Kinds, pair.Key) {
			continue
		}
		p := source
		if i := slices.IndexFunc(before, func(old Leftover) bool { return old.Key == pair.Key }); i >= 0 {
			p = before[i]
		}
		p.Key, p.Value, p.Format = pair.Key, pair.Value, newForm
		after = append(after, p)
	}
	return after, nil
}

// newestConverted returns the last written leftover that a migration has changed or deleted, or else the last written of all. The keys
// that the migration has added count as written together with it.
func newestConverted(before []Leftover, migrated []store.Pair) Leftover {
	converted := slices.DeleteFunc(slices.Clone(before), func(old Leftover) bool {
		return slices.ContainsFunc(migrated, func(p store.Pair) bool { return p.Key == old.Key && bytes.Equal(p.Value, old.Value) })
	})
	if len(converted) == 0 {
		converted = before
	}
	return slices.MaxFunc(converted, func(a, b Leftover) int { return cmp.Compare(a.Rev, b.Rev) })
}

// formatOf returns the format of a store with these pairs.
func formatOf(pairs []store.Pair) (form format.Record, err error) {
	if i := slices.IndexFunc(pairs, func(p store.Pair) bool { return p.Key == keyspace.Format }); i >= 0 {
		err = json.Unmarshal(pairs[i].Value, &form)
	}
	return form, err
}
