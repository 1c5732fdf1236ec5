package encryption

import (
	"context"
	"log/slog"
	"testing"

	"github.com/minictl/minictl/cluster/data/keyspace"
	"github.com/minictl/minictl/cluster/data/machine"
	"github.com/minictl/minictl/cluster/data/node"
	"github.com/minictl/minictl/cluster/data/statedir"
	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cluster/store/memstore"
)

// fakeHost has one peer. It does not listen, so it keeps its own key and calls nobody.
type fakeHost struct {
	Host
	state statedir.State
	peer  node.Node
}

func (h *fakeHost) State() statedir.State        { return h.state }
func (h *fakeHost) Known() map[node.ID]node.Node { return map[node.ID]node.Node{h.peer.ID: h.peer} }
func (h *fakeHost) Listening() bool              { return false }

// fakeTunnel remembers the keys that were last applied.
type fakeTunnel struct {
	Tunnel
	reconciler *Reconciler
	applied    Keys
}

func (f *fakeTunnel) ApplyKeys(context.Context) { f.applied = f.reconciler.Keys() }
func (f *fakeTunnel) Report() Report            { return Report{} }

// TestAnnouncedKeyThatIsNeverRecorded has a peer announce its key of the first rotation, in the epoch "old".
func TestAnnouncedKeyThatIsNeverRecorded(t *testing.T) {
	_, recorded := newKey("peer", 0)
	_, announced := newKey("peer", 1)

	for name, c := range map[string]struct {
		epoch    string
		settings *Settings
		want     node.TunnelKey
	}{
		"kept while the local store lags":         {"old", &Settings{Phase: On}, announced},
		"kept while the local store is refilled":  {"new", nil, announced},
		"kept if a takeover knows the rotation":   {"new", &Settings{Phase: On, Generation: 1}, announced},
		"dropped if a restore undid the rotation": {"new", &Settings{Phase: On}, recorded},
	} {
		t.Run(name, func(t *testing.T) {
			host := &fakeHost{
				state: statedir.State{Clustered: true, Standing: machine.Host, Epoch: "old", Self: node.Node{ID: "self"}},
				peer:  node.Node{ID: "peer", Tunnel: node.Tunnel{TunnelKey: recorded, Encrypted: true}},
			}
			Settings{Phase: On}.Start(&host.state)

			content := map[string]any{node.Key("self"): host.state.Self}
			if c.settings != nil {
				content[keyspace.Encryption] = c.settings
			}
			localStore := memstore.New()
			if err := store.PutJSON(t.Context(), localStore, nil, content); err != nil {
				t.Fatal(err)
			}

			reconciler := New(Config{Host: host, Store: localStore, Log: slog.New(slog.DiscardHandler)})
			tunnel := &fakeTunnel{reconciler: reconciler}
			reconciler.Start(tunnel)
			if err := reconciler.hear("peer", announced); err != nil {
				t.Fatal(err)
			}
			tunnel.ApplyKeys(t.Context())

			host.state.Epoch = c.epoch
			if err := reconciler.Follow(t.Context()); err != nil {
				t.Fatal(err)
			}

			want, _ := publicKey("peer", c.want)
			if got := tunnel.applied.Public["peer"]; got != want {
				t.Errorf("the tunnel has the key %x, want %x of generation %d", got, want, c.want.Generation)
			}
		})
	}
}
