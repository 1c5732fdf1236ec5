package backup

import (
	"bytes"
	"encoding/json"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/containerd/errdefs"

	"github.com/minictl/minictl/cluster/data/identity"
	"github.com/minictl/minictl/cluster/data/keyspace"
	"github.com/minictl/minictl/cluster/data/kinds"
	"github.com/minictl/minictl/cluster/data/node"
	"github.com/minictl/minictl/cluster/data/statedir"
	"github.com/minictl/minictl/cluster/feature/trust"
	"github.com/minictl/minictl/cluster/store"
)

// sample returns a valid backup and the state of the host that made it.
func sample(tb testing.TB) (Backup, statedir.State) {
	tb.Helper()
	must := func(b []byte, err error) []byte {
		tb.Helper()
		if err != nil {
			tb.Fatal(err)
		}
		return b
	}

	key, err := identity.Load(tb.TempDir())
	must(nil, err)
	ca, err := identity.NewAuthority("c", time.Now())
	must(nil, err)

	addr := netip.MustParseAddrPort("10.0.0.1:7946")
	self := node.Node{ID: node.ID(key.ID), Name: "a", Addr: addr, DataPath: addr.Addr()}
	st := statedir.State{Version: statedir.Version, Cluster: "c", Epoch: "1.a", Self: self}
	b := New(st, must(key.Key()), []store.Pair{
		{Key: keyspace.CA, Value: must(json.Marshal(ca))},
		{Key: keyspace.GossipKeys, Value: must(json.Marshal([][]byte{trust.NewGossipKey()}))},
	}, kinds.Base())
	must(nil, b.Check())
	return b, st
}

func TestReadBackup(t *testing.T) {
	t.Parallel()
	good, _ := sample(t)
	for name, c := range map[string]struct {
		change func(*Backup)
		says   string
		class  func(error) bool
	}{
		"newer":          {func(b *Backup) { b.Version, b.By = 3, "9.0" }, "version 3, written by minictl \"9.0\", and this minictl knows 2; upgrade", errdefs.IsNotImplemented},
		"another file":   {func(b *Backup) { b.Format = "store" }, "not what minictl cluster backup writes", errdefs.IsInvalidArgument},
		"another's key":  {func(b *Backup) { b.Self.ID = "x" }, "holds the key of node", errdefs.IsInvalidArgument},
		"no key":         {func(b *Backup) { b.Key = nil }, "node key", errdefs.IsInvalidArgument},
		"no epoch":       {func(b *Backup) { b.Epoch = "" }, "no cluster or epoch", errdefs.IsInvalidArgument},
		"no authority":   {func(b *Backup) { b.Pairs = nil }, "authority", errdefs.IsInvalidArgument},
		"impossible key": {func(b *Backup) { b.Pairs = append(b.Pairs, pair{"", nil}) }, "empty key", errdefs.IsInvalidArgument},
	} {
		b := good
		b.Pairs = slices.Clone(good.Pairs)
		c.change(&b)
		var file bytes.Buffer
		if err := b.Write(&file); err != nil {
			t.Fatal(err)
		}
		if _, err := Read(&file); err == nil || !c.class(err) || !strings.Contains(err.Error(), c.says) || strings.Contains(err.Error(), "\n") {
			t.Errorf("%s: %v", name, err)
		}
	}
}

func FuzzReadBackup(f *testing.F) {
	f.Add([]byte(`{"format":"minictl cluster backup","version":1,"pairs":[{"k":"ca","v":"e30="}]}`))
	good, st := sample(f)
	for _, seed := range []any{good, New(st, nil, nil, nil), st} {
		b, err := json.Marshal(seed)
		if err != nil {
			f.Fatal(err)
		}
		f.Add(b)
	}

	f.Fuzz(func(t *testing.T, raw []byte) {
		b, err := Read(bytes.NewReader(raw))
		if err == nil && (b.Check() != nil || len(b.Nodes(b.Self)) == 0) {
			t.Fatalf("accepted %q", raw)
		}
	})
}
