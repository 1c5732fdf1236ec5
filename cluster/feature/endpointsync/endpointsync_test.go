package endpointsync

import (
	"context"
	"encoding/json"
	"log/slog"
	"maps"
	"net"
	"net/netip"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/minictl/minictl/cluster/data/node"
	"github.com/minictl/minictl/cluster/data/records"
	"github.com/minictl/minictl/cluster/data/statedir"
	"github.com/minictl/minictl/cluster/network/connqueue"
	"github.com/minictl/minictl/cluster/network/liveness"
	"github.com/minictl/minictl/cluster/network/rpc"
)

// testHost is a Host in a cluster whose members are all alive.
type testHost struct {
	id    node.ID
	nodes map[node.ID]node.Node
	rpc.Sender
}

func (h testHost) IsManager(id node.ID) bool    { return !h.nodes[id].IsWorker() }
func (h testHost) Self() node.Node              { return h.nodes[h.id] }
func (h testHost) Clustered() bool              { return true }
func (h testHost) Known() map[node.ID]node.Node { return maps.Clone(h.nodes) }
func (h testHost) IsAwaited(node.ID) bool       { return false }
func (h testHost) StateOf(node.ID) node.State   { return node.Up }

func (h testHost) Live() []node.Node {
	others := h.Known()
	delete(others, h.id)
	return slices.Collect(maps.Values(others))
}

// callerConn is a connection that names the member that dialed it.
type callerConn struct {
	net.Conn
	caller string
}

// newMembers returns replicators that call each other through pipes.
func newMembers(t *testing.T, ids ...string) map[string]*Replicator {
	t.Helper()
	log := slog.New(slog.DiscardHandler)
	members, nodes, ports := map[string]*Replicator{}, map[node.ID]node.Node{}, map[string]*connqueue.Listener{}
	for _, id := range ids {
		nodes[node.ID(id)], ports[id] = node.Node{ID: node.ID(id), Name: id}, connqueue.New(&net.TCPAddr{})
		client := rpc.NewClient(func(ctx context.Context, to node.ID) (net.Conn, error) {
			near, far := net.Pipe()
			return near, ports[string(to)].Deliver(ctx, callerConn{far, id})
		}, nil)
		members[id] = New(testHost{node.ID(id), nodes, client}, Config{Dir: statedir.Dir(t.TempDir()), Log: log})
		members[id].Start(Handlers{})

		srv := rpc.NewServer(rpc.ServerConfig{
			Log: log, Find: members[id].Handlers().Find,
			Peer:   func(conn net.Conn) node.ID { return node.ID(conn.(callerConn).caller) },
			Member: func(id node.ID) (node.Node, bool) { return nodes[id], true },
		})
		go srv.Serve(ports[id])
		t.Cleanup(func() { srv.Close() })
	}
	return members
}

// snapshot returns a full update with one record on network "n".
func snapshot(owner string, incarnation uint64, addr string) records.Update {
	return records.Update{
		Owner:   owner,
		Version: records.Version{Incarnation: incarnation, Counter: 1},
		Full:    true,
		Put:     []records.Record{{ID: "web", Network: "n", Address: netip.MustParseAddr(addr), PrefixLen: 24}},
	}
}

// TestOwnerIsAsked: when a member claims newer records of a live owner, the owner's own answer counts.
func TestOwnerIsAsked(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := newMembers(t, "a", "b", "c")
		if missing, err := m["a"].Publish(t.Context(), snapshot("a", 1, "10.0.0.3").Put, nil); err != nil || missing != nil {
			t.Fatal(missing, err)
		}
		if _, err := m["b"].apply(t.Context(), "c", snapshot("a", 1<<60, "10.0.0.66")); err != nil {
			t.Fatal(err)
		}

		m["c"].compare(t.Context(), versions{From: "b", Versions: m["b"].table.digest()})
		if got := m["c"].Records("n"); len(got) != 1 || got[0].Address.String() != "10.0.0.3" {
			t.Errorf("after b's digest: %+v", got)
		}
	})
}

// TestReturnedHostConfirmsItsRecords: a host that was down may have rebooted, so only its own word restores its records.
func TestReturnedHostConfirmsItsRecords(t *testing.T) {
	confirmations := map[string]func(m map[string]*Replicator, ctx context.Context) error{
		"fetched": func(m map[string]*Replicator, ctx context.Context) error {
			return m["b"].Fetch(ctx, m["b"].host, "a", []string{"a"})
		},
		"pushed": func(m map[string]*Replicator, ctx context.Context) error { return m["a"].pushFull(ctx, "b") },
	}
	for name, confirm := range confirmations {
		synctest.Test(t, func(t *testing.T) {
			m := newMembers(t, "a", "b", "c")
			if missing, err := m["a"].Publish(t.Context(), snapshot("a", 1, "10.0.0.3").Put, nil); err != nil || missing != nil {
				t.Fatal(missing, err)
			}

			m["b"].StateChanged(liveness.Change{ID: "a", Was: node.Up, Now: node.Down})
			m["b"].StateChanged(liveness.Change{ID: "a", Was: node.Down, Now: node.Up})
			if err := m["b"].Fetch(t.Context(), m["b"].host, "c", []string{"a"}); err != nil {
				t.Fatal(err)
			}
			if got := m["b"].Records("n"); len(got) != 1 || !got[0].Alive || !got[0].Awaited {
				t.Errorf("%s: before the owner has spoken: %+v", name, got)
			}

			var applied []Owned
			m["b"].Start(Handlers{OnRecords: func(context.Context, []string) error {
				applied = m["b"].Records("n")
				return nil
			}})
			if err := confirm(m, t.Context()); err != nil {
				t.Fatal(err)
			}
			if len(applied) != 1 || !applied[0].Alive || applied[0].Awaited {
				t.Errorf("%s: the daemon has applied %+v", name, applied)
			}
		})
	}
}

// TestRecordsOfNoMemberAreHidden: relayed records of a removed host must not bring its names back.
func TestRecordsOfNoMemberAreHidden(t *testing.T) {
	t.Parallel()
	r := newMembers(t, "a")["a"]
	if _, err := r.apply(t.Context(), "b", snapshot("gone", 1, "10.0.0.2")); err != nil {
		t.Fatal(err)
	}
	if got := r.Records("n"); len(got) > 0 {
		t.Errorf("%+v", got)
	}
}

// TestOneBringsAMemberUpToDate: however often a member was late, one goroutine calls it, and once more for all that came
// meanwhile. Other members do not wait for that.
func TestOneBringsAMemberUpToDate(t *testing.T) {
	q := newQueue()
	var wg sync.WaitGroup
	began, answer := make(chan node.ID, 20), make(chan struct{})
	coalesce := func(id node.ID) {
		q.coalesce(&wg, id, func(<-chan struct{}) {
			began <- id
			<-answer
		})
	}
	for range 10 {
		coalesce("slow")
	}

	<-began
	coalesce("other")
	if id := <-began; id != "other" {
		t.Errorf("began with %s a second time while the first went on", id)
	}

	close(answer)
	wg.Wait()
	if n := len(began); n != 1 {
		t.Errorf("brought up to date %d times more, want once", n)
	}

	coalesce("slow")
	wg.Wait()
	if n := len(began); n != 2 {
		t.Error("not brought up to date when it was late again")
	}
}

// TestSlowMemberIsCalledOnce: a member that takes longer than Publish waits has the update nevertheless.
func TestSlowMemberIsCalledOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := newMembers(t, "a", "b")
		m["b"].Start(Handlers{OnRecords: func(context.Context, []string) error { <-time.After(callTimeout * 3 / 4); return nil }})

		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()

		if missing, err := m["a"].Publish(ctx, snapshot("a", 1, "10.0.0.3").Put, nil); err != nil || len(missing) != 1 {
			t.Fatal(missing, err)
		}

		<-time.After(3 * time.Second)
		if events, age := m["a"].events.take(), m["a"].Ages()["b"]; len(events) > 0 || age > 0 {
			t.Errorf("late for %v, and to do: %+v", age, events)
		}
	})
}

// TestCatchUpConfirmsNoLaterChange: a replica is stopped once no member is reported to lack its withdrawal.
func TestCatchUpConfirmsNoLaterChange(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := newMembers(t, "a", "b")
		a, first, second := m["a"], snapshot("a", 1, "10.0.0.3").Put, snapshot("a", 1, "10.0.0.4").Put
		publish := func(put []records.Record) []string {
			missing, _ := a.Publish(t.Context(), put, nil)
			return missing
		}

		m["b"].ready.Store(false)
		publish(first)

		m["b"].Start(Handlers{OnRecords: func(context.Context, []string) error { publish(second); return nil }})
		m["b"].DropRemote() // so that the snapshot is news, and the second change is made while it is applied
		a.catchUp(t.Context(), "b", nil)

		if missing := publish(second); len(missing) != 1 {
			t.Errorf("missing: %v, but b has %+v", missing, m["b"].Records("n"))
		}

		m["b"].Start(Handlers{})
		if a.catchUp(t.Context(), "b", nil); publish(second) != nil {
			t.Error("b is still missing after the second catch-up")
		}
	})
}

// TestTimeoutIsNoAcknowledgement: the second time the update is no news, and must still be applied.
func TestTimeoutIsNoAcknowledgement(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r, calls := newMembers(t, "a")["a"], 0
		r.Start(Handlers{OnRecords: func(ctx context.Context, networks []string) error {
			if calls++; calls == 1 {
				<-ctx.Done()
			}
			return ctx.Err()
		}})

		for i, fails := range []bool{true, false, false} {
			if _, err := r.apply(t.Context(), "a", snapshot("b", 1, "10.0.0.3")); (err != nil) != fails || calls != min(i+1, 2) {
				t.Errorf("update %d: %v, after %d calls", i, err, calls)
			}
		}
	})
}

func FuzzDecodeVersions(f *testing.F) {
	b, _ := json.Marshal(versions{From: "a", Versions: map[string]records.Version{"a": {Incarnation: 1, Counter: 2}}})
	f.Add(b)
	f.Add([]byte(`{"from":"a","versions":{"":{"i":1}}}`))
	f.Fuzz(func(t *testing.T, b []byte) {
		v, err := decodeVersions(b)
		if err != nil {
			return
		}
		if slices.Contains(records.New("self", 1, nil).Missing(v.Versions), "") {
			t.Fatalf("%q: somebody without a name is missing", b)
		}
	})
}
