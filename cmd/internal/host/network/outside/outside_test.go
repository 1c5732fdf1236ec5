package outside

import (
	"context"
	"errors"
	"path/filepath"
	"testing"

	"github.com/containerd/errdefs"

	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cluster/store/memstore"
	"github.com/minictl/minictl/cmd/internal/services/object"
)

type fakeFirewall struct {
	blocked bool
	err     error
}

func (f *fakeFirewall) SetOutsideBlocked(_ context.Context, blocked bool) error {
	if f.err == nil {
		f.blocked = blocked
	}
	return f.err
}

type unreadableStore struct{ store.Store }

func (unreadableStore) Range(context.Context, string, bool) ([]store.Pair, store.Revision, error) {
	return nil, 0, errdefs.ErrUnavailable
}

func setBlocked(t *testing.T, st store.Store, blocked bool) {
	t.Helper()
	if _, err := st.Txn(t.Context(), store.Txn{Then: []store.Op{object.SetOutsideBlocked(blocked)}}); err != nil {
		t.Fatal(err)
	}
}

func TestNoContainerJoinsAheadOfTheRules(t *testing.T) {
	st := memstore.New()
	rules := &fakeFirewall{err: errors.New("no nftables")}
	block := New(Config{Store: st, Firewall: rules, MarkerFile: filepath.Join(t.TempDir(), "blocked")})
	if err := block.Admit(t.Context(), "host", "host"); err != nil {
		t.Errorf("without a rehearsal: %v", err)
	}

	setBlocked(t, st, true)
	if err := block.Admit(t.Context(), "app", "overlay"); !errors.Is(err, rules.err) {
		t.Errorf("without the rules: %v", err)
	}
	rules.err = nil
	if err := block.Admit(t.Context(), "app", "overlay"); err != nil || !rules.blocked {
		t.Errorf("blocked is %t: %v", rules.blocked, err)
	}
	for _, driver := range []string{"host", "macvlan", "ipvlan", "cni", "weave"} {
		if err := block.Admit(t.Context(), "lan", driver); !errdefs.IsPermissionDenied(err) {
			t.Errorf("a %s network: %v", driver, err)
		}
	}
}

func TestDaemonWithoutItsStoreKeepsTheLastState(t *testing.T) {
	st := memstore.New()
	marker := filepath.Join(t.TempDir(), "blocked")
	for _, want := range []bool{true, false} {
		setBlocked(t, st, want)
		for _, readFrom := range []store.Store{st, unreadableStore{st}} {
			rules := &fakeFirewall{}
			_, err := New(Config{Store: readFrom, Firewall: rules, MarkerFile: marker}).Apply(t.Context())
			if err != nil || rules.blocked != want {
				t.Errorf("with a %T, blocked is %t, want %t: %v", readFrom, rules.blocked, want, err)
			}
		}
	}
}
