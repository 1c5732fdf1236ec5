package cluster

import (
	"encoding/json"
	"net/netip"
	"strings"
	"testing"

	"github.com/containerd/errdefs"

	"github.com/minictl/minictl/cluster/data/node"
	"github.com/minictl/minictl/cluster/store"
)

// TestOthersAreRefused has a member ask for what is another's, and for its own.
func TestOthersAreRefused(t *testing.T) {
	bubble(t, func(t *testing.T) {
		a, b := pair(t)
		put(t, a, "address/n/10.1.0.1", `{"node":"`+string(a.View.Self().ID)+`","endpoint":"e"}`)
		put(t, b, "address/n/10.1.0.2", `{"node":"`+string(b.View.Self().ID)+`","endpoint":"e"}`)
		moved := a.View.Self()
		moved.DataPath = netip.MustParseAddr("127.0.0.9")
		record, err := json.Marshal(moved)
		if err != nil {
			t.Fatal(err)
		}

		for key, op := range map[string]store.Op{
			"its node record": {Key: node.Key(a.View.Self().ID), Value: record},
			"its address":     {Key: "address/n/10.1.0.1", Delete: true},
		} {
			_, err := b.LocalStore.Store().Txn(t.Context(), store.Txn{Then: []store.Op{op}})
			if !errdefs.IsPermissionDenied(err) || !strings.Contains(err.Error(), string(a.View.Self().ID)) {
				t.Errorf("%s: %v", key, err)
			}
		}

		if !has(t, b, "address/n/10.1.0.1", true) {
			t.Error("the address is gone")
		}

		// A retry of a committed transaction succeeds even if it would now be forbidden.
		give := store.Txn{ID: store.NewID(), Then: []store.Op{{Key: "address/n/10.1.0.2", Value: []byte(`{"node":"` + string(a.View.Self().ID) + `","endpoint":"e"}`)}}}
		first, err := b.LocalStore.Store().Txn(t.Context(), give)
		if err != nil {
			t.Fatal(err)
		}

		if again, err := b.LocalStore.Store().Txn(t.Context(), give); err != nil || again != first {
			t.Errorf("asked again: %d, %v; the first time %d", again, err, first)
		}

		_, err = b.LocalStore.Store().Txn(t.Context(), store.Txn{If: []store.Cond{{Key: "address/n/10.1.0.1"}}, Then: []store.Op{{Key: "address/n/10.1.0.1", Value: []byte(`{"node":"b"}`)}}})
		if !errdefs.IsConflict(err) {
			t.Errorf("too late for a free address: %v", err)
		}
	})
}
