package cluster

import (
	"context"
	"encoding/json"
	"errors"
	"io"
	"net"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/containerd/errdefs"

	"github.com/minictl/minictl/cluster/data/fence"
	"github.com/minictl/minictl/cluster/data/keyspace"
	"github.com/minictl/minictl/cluster/data/node"
	"github.com/minictl/minictl/cluster/data/records"
	"github.com/minictl/minictl/cluster/data/statedir"
	"github.com/minictl/minictl/cluster/feature/readmit"
	"github.com/minictl/minictl/cluster/membership"
	"github.com/minictl/minictl/cluster/network/rpc"
	"github.com/minictl/minictl/cluster/network/transport"
	"github.com/minictl/minictl/cluster/store"
)

// These tests play a compromised worker: they use its certificate, and none of its daemon's restraint.

// call makes any call with h's certificate, and returns the raw answer.
func call[Req any](t *testing.T, h, to *host, name string, req Req) (json.RawMessage, error) {
	t.Helper()
	protocol := map[string]transport.Protocol{
		membership.CallRejoin.Name: transport.Rejoin, readmit.CallPreview.Name: transport.Rejoin, "renew": transport.Renew,
	}[name]
	if protocol == "" {
		protocol = transport.RPC
	}

	client := rpc.NewClient(func(ctx context.Context, id NodeID) (net.Conn, error) {
		return h.Peers.Session().Transport.Dial(ctx, string(id), protocol)
	}, nil)
	defer client.Close()

	ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
	defer cancel()
	return rpc.Call[Req, json.RawMessage]{Name: name}.Do(ctx, client, to.id(), req)
}

// callNames returns what a host serves to those with a certificate.
func (h *host) callNames() (names []string) {
	for _, protocol := range []transport.Protocol{transport.RPC, transport.Rejoin, transport.Renew} {
		for _, handler := range h.Peers.Session().Calls[protocol] {
			names = append(names, handler.Name)
		}
	}
	return names
}

// TestWorkerCallsEverything: whatever a worker calls on a manager or on another worker, it is refused or learns no key, and
// the cluster stays as it is.
func TestWorkerCallsEverything(t *testing.T) {
	open := []string{ // to workers
		"applied", "clock", "feed-barrier", "feed-status", "forget", "members", "met", "records", "rejoin", "rejoin-preview", "renew",
		"seen", "snapshots", "stream/feed", "tunnel-key", "tunnel-report", "txn", "yield",
	}

	bubble(t, func(t *testing.T) {
		all := managers(t, 2)
		a, b := all[0], all[1]
		v, w := newWorker(t, "v", a), newWorker(t, "w", a)
		seal(t, a, "password")
		secrets := managersOnly(t, a)
		before, _, _ := a.LocalStore.Store().Range(t.Context(), "", true)

		// One request with the fields of all calls, aimed where it would hurt.
		type everything struct {
			ID     NodeID     `json:"id"`
			Role   Role       `json:"role"`
			Prefix string     `json:"prefix"`
			Then   []store.Op `json:"then"`
			Owner  NodeID     `json:"owner"`
			Rev    uint64     `json:"rev"`
		}

		for _, to := range []*host{a, b, v} {
			for _, name := range to.callNames() {
				for _, req := range []everything{
					{ID: b.id(), Role: Worker, Then: []store.Op{{Key: keyspace.CA, Delete: true}}, Owner: b.id(), Rev: 1 << 40},
					{ID: v.id(), Role: Manager, Prefix: keyspace.CA},
				} {
					answer, err := call(t, w, to, name, req)
					if !slices.Contains(open, name) && (!errdefs.IsPermissionDenied(err) || !strings.Contains(err.Error(), "w is a worker")) {
						t.Errorf("%s on %s: %v", name, to.cfg.Name, err)
					}
					for what, secret := range secrets {
						if contains(answer, secret, 2) {
							t.Errorf("%s on %s answers with %s", name, to.cfg.Name, what)
						}
					}
				}
			}
		}

		pass(5 * time.Second)
		after, _, _ := a.LocalStore.Store().Range(t.Context(), "", true)
		if !slices.EqualFunc(before, after, func(p, q store.Pair) bool { return p.Key == q.Key && p.Rev == q.Rev }) {
			t.Error("the store has changed")
		}
		for _, h := range []*host{a, b, v} {
			if got := h.roles(); got != "a:manager b:manager v:worker w:worker" || len(h.LocalStore.Configuration()) != 2 {
				t.Errorf("%s sees %s, and raft's peers %v", h.cfg.Name, got, h.LocalStore.Configuration())
			}
		}
	})
}

func TestWorkerWritesNothingElse(t *testing.T) {
	bubble(t, func(t *testing.T) {
		a := managers(t, 1)[0]
		w := newWorker(t, "w", a)

		promoted := w.View.Self()
		promoted.Role = Manager
		for key, value := range map[string]Node{
			node.Key(w.id()): promoted, node.Key(a.id()): a.View.Self(), node.SpecKey(w.id()): {},
			keyspace.TokenPrefix + "mine": {}, keyspace.GossipKeys: {}, keyspace.NetworkPrefix + "mine": {}, "unheard-of": {},
		} {
			if err := store.PutJSON(t.Context(), w.LocalStore.Store(), nil, map[string]any{key: value}); !errdefs.IsPermissionDenied(err) {
				t.Errorf("the worker writes %s: %v", key, err)
			}
		}

		if _, err := w.LocalStore.Store().Txn(t.Context(), store.Txn{If: []store.Cond{{Key: keyspace.CA}}}); !errdefs.IsPermissionDenied(err) {
			t.Errorf("the worker asks for the revision of the CA: %v", err)
		}

		w.Announcer.SetMTU(1400)
		eventually(t, "it describes its own machine", func() bool { n, _ := a.local.Node(w.id()); return n.MTU == 1400 && n.IsWorker() })
	})
}

func TestWorkerSpeaksNoRaft(t *testing.T) {
	bubble(t, func(t *testing.T) {
		all := managers(t, 2)
		a, b := all[0], all[1]

		dial := func() net.Conn {
			conn, err := b.Peers.Session().Transport.Dial(t.Context(), string(a.id()), transport.Raft)
			if err != nil {
				t.Fatal(err)
			}
			t.Cleanup(func() { conn.Close() })
			return conn
		}
		closed := func(conn net.Conn) bool {
			conn.SetReadDeadline(time.Now().Add(100 * time.Millisecond))
			_, err := conn.Read(make([]byte, 1))
			timeout, ok := errors.AsType[net.Error](err)
			return !ok || !timeout.Timeout()
		}

		old := dial()
		if closed(old) {
			t.Fatal("a manager's raft connection is closed")
		}

		setRole(t, a, b, Worker)
		if !closed(old) || !closed(dial()) {
			t.Error("a worker has a raft connection")
		}
	})
}

func TestWorkerAdmitsNobody(t *testing.T) {
	bubble(t, func(t *testing.T) {
		a := managers(t, 1)[0]
		w, next := newWorker(t, "w", a), newHost(t, "next")

		err := next.Membership.Join(t.Context(), next.options(a.workerToken(t), w))
		if !errdefs.IsFailedPrecondition(err) || !strings.Contains(err.Error(), "is a worker") {
			t.Errorf("a join through a worker: %v", err)
		}

		next.local.SetSelf(func(n *Node) { n.Role = Manager })
		if err := next.Membership.Join(t.Context(), next.options(a.workerToken(t), a)); err != nil || !next.View.Self().IsWorker() {
			t.Errorf("a worker's token makes a %s: %v", next.View.Self().Role, err)
		}
	})
}

// TestWorkerFeignsATakeover: whoever followed it would take the worker's word for who is a manager.
func TestWorkerFeignsATakeover(t *testing.T) {
	bubble(t, func(t *testing.T) {
		all := managers(t, 2)
		a, b := all[0], all[1]
		v, w := newWorker(t, "v", a), newWorker(t, "w", a)
		epoch := a.View.Epoch()

		w.close(t)
		st, err := statedir.Dir(w.cfg.Dir).Load()
		if err == nil {
			err = statedir.Dir(w.cfg.Dir).Save(st.NextEpoch())
		}
		if err != nil {
			t.Fatal(err)
		}
		w.open(t)

		for range 30 {
			pass(time.Second)
			for _, h := range []*host{a, b, v} {
				if seen := h.Peers.OtherEpochs(); h.View.Epoch() != epoch || len(seen) > 0 {
					t.Fatalf("%s is in epoch %s, and believes in %v", h.cfg.Name, h.View.Epoch(), seen)
				}
			}
		}
	})
}

// TestWorkerForgesRecords: a worker's copy of another host's records counts for nothing, and neither does its claim to know a
// later version of them.
func TestWorkerForgesRecords(t *testing.T) {
	bubble(t, func(t *testing.T) {
		all := managers(t, 2)
		a, b, w := all[0], all[1], newWorker(t, "w", all[0])
		if _, err := b.Endpoints.Publish(t.Context(), []Record{record("real", "n1", 2)}, nil); err != nil {
			t.Fatal(err)
		}

		forged := records.Update{
			Owner: string(b.id()), Version: records.Version{Incarnation: 1<<62 - 1}, Full: true, Put: []Record{record("forged", "n1", 3)},
		}
		if _, err := call(t, w, a, "records", forged); !errdefs.IsPermissionDenied(err) {
			t.Errorf("the worker pushes another's records: %v", err)
		}

		w.close(t)
		saved, _ := json.Marshal([]records.Update{forged})
		if err := os.WriteFile(statedir.Dir(w.cfg.Dir).RemoteRecords(), saved, 0o600); err != nil {
			t.Fatal(err)
		}
		unplug(b, true, a)
		w.open(t)
		pass(time.Minute)

		unplug(b, false, a)
		b.reopen(t)
		if _, err := b.Endpoints.Publish(t.Context(), []Record{record("later", "n1", 4)}, nil); err != nil {
			t.Fatal(err)
		}
		eventually(t, "the manager has the true records", func() bool {
			got := a.Endpoints.Records("n1")
			return len(got) == 2 && got[0].ID == "real" && got[1].ID == "later"
		})
	})
}

// TestFeedIsForTheCaller: the stream that a worker opens by hand holds no more than its daemon gets.
func TestFeedIsForTheCaller(t *testing.T) {
	bubble(t, func(t *testing.T) {
		a := managers(t, 1)[0]
		w := newWorker(t, "w", a)
		put(t, a, "secret/another", "the secret of another service")
		put(t, a, node.SpecKey(a.id()), `{"labels":{"of":"another node"}}`)
		giveSecret(t, a, "own", "password")

		secrets := managersOnly(t, a)
		secrets["another's secret"], secrets["another's labels"] = []byte("the secret of another service"), []byte(`"of":"another node"`)

		ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
		defer cancel()
		stream, err := rpc.Stream[map[string][]byte]{Name: "stream/feed"}.Open(ctx, w.Peers, a.id(), map[string][]byte{"key": make([]byte, 32)})
		if err != nil {
			t.Fatal(err)
		}
		defer stream.Close()

		if err := a.Trust.RotateAuthority(t.Context()); err != nil {
			t.Fatal(err)
		}
		sent, _ := io.ReadAll(stream) // until the timeout

		secrets["the next CA's key"] = managersOnly(t, a)["the CA's key"]
		for what, secret := range secrets {
			if contains(sent, secret, 2) {
				t.Errorf("the feed carries %s", what)
			}
		}
		if !contains(sent, []byte("theirs/own"), 0) {
			t.Errorf("the feed lacks the worker's secret: %.200s", sent)
		}
	})
}

// TestWorkerRejoinsFromNowhere: hosts are lenient while they recover from a takeover, so a worker must not make them think so.
func TestWorkerRejoinsFromNowhere(t *testing.T) {
	bubble(t, func(t *testing.T) {
		a := managers(t, 1)[0]
		w := newWorker(t, "w", a)

		csr, err := w.local.Key().Request()
		must(t, err)
		nowhere := fence.Fence{Cluster: a.local.State().Cluster, Epoch: "x"}
		_, err = call(t, w, a, membership.CallRejoin.Name, readmit.Request{Fence: nowhere, Discard: true, Signing: csr})
		if err != nil || has(t, a, keyspace.Takeover, true) || has(t, a, keyspace.Epochs, true) {
			t.Errorf("the cluster has recorded a takeover, or: %v", err)
		}
	})
}

func TestWorkerInflatesRecords(t *testing.T) {
	bubble(t, func(t *testing.T) {
		a := managers(t, 1)[0]
		w := newWorker(t, "w", a)
		owner := string(w.id())

		send := func(counter uint64, put Record, del ...string) error {
			u := records.Update{Owner: owner, Version: records.Version{Incarnation: 1 << 61, Counter: counter}, Full: counter == 0, Put: []Record{put}, Del: del}
			if !u.Full {
				u.Base = records.Version{Incarnation: 1 << 61, Counter: counter - 1}
			}

			_, err := call(t, w, a, "records", u)
			return err
		}
		big := func(id string) Record {
			r := record(id, "n1", 3)
			r.Name = strings.Repeat("x", 9<<20)
			return r
		}

		if err := errors.Join(send(0, big("a")), send(1, big("b"), "a")); err != nil {
			t.Fatal(err)
		}
		if err := send(2, big("c")); !errdefs.IsInvalidArgument(err) {
			t.Errorf("18 MiB of records: %v", err)
		}

		if answer, err := call(t, w, a, "snapshots", map[string][]string{"owners": {owner, owner}}); err != nil || len(answer) > 10<<20 {
			t.Errorf("one owner named twice brings %d bytes: %v", len(answer), err)
		}
	})
}
