package cluster

import (
	"context"
	"encoding/json"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/containerd/errdefs"

	"github.com/minictl/minictl/cluster/data/format"
	"github.com/minictl/minictl/cluster/data/keyring"
	"github.com/minictl/minictl/cluster/data/keyspace"
	"github.com/minictl/minictl/cluster/data/node"
	"github.com/minictl/minictl/cluster/store"
)

// configsToSecrets is a made-up migration. It turns each config into a sealed secret, and must get no record twice.
func configsToSecrets(cfg *Config) {
	cfg.Migrate = func(_ context.Context, pairs []store.Pair, sealer *keyring.Set) ([]store.Pair, error) {
		form, err := json.Marshal(format.Record{Protocol: node.Protocol})
		migrated := []store.Pair{{Key: keyspace.Format, Value: form}}
		for _, p := range pairs {
			name, isConfig := strings.CutPrefix(p.Key, keyspace.ConfigPrefix)
			switch {
			case p.Key == keyspace.Format && string(p.Value) == string(form):
				return nil, errdefs.ErrInternal.WithMessage("migrated twice")
			case p.Key == keyspace.Format:
			case isConfig:
				sealed, _ := sealer.Seal(p.Value)
				migrated = append(migrated, store.Pair{Key: keyspace.SecretPrefix + name, Value: sealed})
			default:
				migrated = append(migrated, store.Pair{Key: p.Key, Value: p.Value})
			}
		}
		return migrated, err
	}
}

func TestRestoreMigrates(t *testing.T) {
	bubble(t, func(t *testing.T) {
		a := managers(t, 1)[0]
		put(t, a, "config/1", "text")
		saved := backedUp(t, a)
		a.close(t)

		h := newHost(t, "restored", configsToSecrets)
		must(t, h.Recovery.Restore(t.Context(), saved, InitOptions{Advertise: h.addr}))
		secret, _, err := store.Get(t.Context(), h.LocalStore.Store(), "secret/1", store.ReadFromLeader)
		must(t, err)
		opens(t, h, secret.Value, "text")
		if has(t, h, "config/1", true) || !has(t, h, keyspace.Format, true) {
			t.Error("the old record is restored, or the format is not")
		}
	})
}

func TestNoHostJoinsDuringASwitch(t *testing.T) {
	bubble(t, func(t *testing.T) {
		var isSettled atomic.Bool
		a, b := newHost(t, "a", func(cfg *Config) { cfg.IsSettled = isSettled.Load }), newHost(t, "b")
		a.init(t)
		wantError(t, b.Membership.Join(t.Context(), b.options(a.token(t), a)), "switching to another release")

		isSettled.Store(true)
		b.join(t, a)
	})
}

func TestBackupOfALaterReleaseIsRefused(t *testing.T) {
	bubble(t, func(t *testing.T) {
		a := managers(t, 1)[0]
		putFormat(t, a, node.Protocol+1)
		saved := backedUp(t, a)

		h := newHost(t, "restored")
		id := h.id()
		wantError(t, h.Recovery.Restore(t.Context(), saved, InitOptions{Advertise: h.addr}), "made by the newer minictl test")
		if h.id() != id || h.View.Clustered() {
			t.Error("the refused restore has changed the host")
		}
	})
}

func TestLeftoversAreMigrated(t *testing.T) {
	for _, isShared := range []bool{false, true} {
		bubble(t, func(t *testing.T) {
			a, b := pair(t)
			configsToSecrets(&a.cfg)
			if isShared { // b has seen the config, so it must not come back in another form
				put(t, a, "config/1", "text")
				must(t, a.LocalStore.Synced(t.Context()))
			}
			b.close(t)
			put(t, a, "service/1", "{}")
			if !isShared {
				put(t, a, "config/1", "text")
			}
			a.close(t)

			b.open(t)
			b.recover(t)
			a.open(t)
			agree(t, a, b)
			if _, err := a.Partitions.UnmergedObjects(t.Context()); !errdefs.IsUnavailable(err) {
				t.Errorf("before the store has this release's format: %v", err)
			}

			putFormat(t, a, node.Protocol)
			want := map[bool][]string{false: {"secret/1", "service/1"}, true: {"service/1"}}[isShared]
			for range 2 {
				left, err := a.Partitions.UnmergedObjects(t.Context())
				must(t, err)
				if !slices.EqualFunc(left, want, func(p Leftover, key string) bool { return p.Key == key }) {
					t.Fatalf("shared %v: %+v", isShared, left)
				}
				if !isShared {
					opens(t, a, left[0].Value, "text")
				}
			}
		})
	}
}
