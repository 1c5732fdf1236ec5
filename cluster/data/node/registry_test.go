package node

import (
	"context"
	"net/netip"
	"testing"

	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cluster/store/memstore"
)

// slowStore has something happen while a read waits for the leader.
type slowStore struct {
	store.Store
	meanwhile func()
}

func (s slowStore) Range(ctx context.Context, prefix string, fresh bool) ([]store.Pair, store.Revision, error) {
	s.meanwhile()
	return s.Store.Range(ctx, prefix, fresh)
}

func TestSlowUpdateKeepsNewerAddress(t *testing.T) {
	s := memstore.New()
	self := Node{ID: "n1", Name: "host1", Addr: netip.MustParseAddrPort("192.0.2.1:7946"), DataPath: netip.MustParseAddr("192.0.2.1")}
	if err := Register(t.Context(), s, self, func(*store.Txn) error { return nil }); err != nil {
		t.Fatal(err)
	}

	update := func(s store.Store) {
		if err := Update(t.Context(), s, func() Node { return self }); err != nil {
			t.Fatal(err)
		}
	}
	update(slowStore{s, func() {
		self.Addr = netip.MustParseAddrPort("192.0.2.2:7946")
		update(s)
	}})

	var stored Node
	if _, err := store.GetJSON(t.Context(), s, Key(self.ID), true, &stored); err != nil || stored.Addr != self.Addr {
		t.Errorf("the record has %v after a move to %v: %v", stored.Addr, self.Addr, err)
	}
}
