package raft

import (
	"context"
	"errors"
	"fmt"
	"net"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/containerd/errdefs"

	"github.com/minictl/minictl/cluster/network/connqueue"
	"github.com/minictl/minictl/cluster/store"
)

// fabric is a network in memory, and the hosts on it.
type fabric struct {
	t   testing.TB
	dir string

	mu        sync.Mutex
	hosts     map[string]*Backend // running
	listeners map[string]*connqueue.Listener
	cut       map[[2]string]bool // links that carry nothing, both directions listed
	conns     map[net.Conn][2]string
	held      map[string]chan struct{} // hosts that read nothing until it is closed, as if stopped
	late      map[[2]string]int        // what arrived at a held host (first) from another, and is not read

	loseAnswers atomic.Int32 // every n-th forwarded transaction loses its answer
	hung        atomic.Value // the ID of a host that takes transactions and never answers

	flush      atomic.Int64 // how long a flush takes on every disk, as a time.Duration
	forwarded  atomic.Int32
	downloaded atomic.Int64 // pairs that leaders have sent for fresh reads
	written    atomic.Int64 // messages written to connections
	refused    atomic.Int32 // dials that failed
}

func newFabric(t testing.TB) *fabric {
	t.Helper()
	f := &fabric{t: t, dir: t.TempDir(), hosts: map[string]*Backend{}, listeners: map[string]*connqueue.Listener{},
		cut: map[[2]string]bool{}, conns: map[net.Conn][2]string{}, held: map[string]chan struct{}{}, late: map[[2]string]int{}}
	t.Cleanup(func() {
		for _, id := range f.ids() {
			f.stop(id)
		}
	})
	return f
}

// newCluster starts hosts n1, n2, ... of which the first voters vote.
func newCluster(t testing.TB, hosts, voters int) *fabric {
	t.Helper()
	f := newFabric(t)
	f.grow(hosts, voters)
	return f
}

// grow is newCluster's on a network without hosts.
func (f *fabric) grow(hosts, voters int) {
	t := f.t
	t.Helper()
	leader := f.start("n1", true)
	for i := 2; i <= hosts; i++ {
		id := fmt.Sprintf("n%d", i)
		f.start(id, false)
		waitLeader(t, leader)
		if err := leader.AddLearner(t.Context(), id); err != nil {
			t.Fatal(err)
		}
		if i <= voters {
			if err := leader.Promote(t.Context(), id); err != nil {
				t.Fatal(err)
			}
		}
	}

	// A promotion is committed once a majority has it. A voter that still lacks it refuses the new voter's request for a
	// vote, so the cluster does not survive the loss of its leader yet.
	for _, id := range f.ids() {
		host := f.host(id)
		waitLeader(t, host)
		eventually(t, id+" knows all members", func() bool { return slices.Equal(host.Configuration(), leader.Configuration()) })
	}
}

func (f *fabric) start(id string, bootstrap bool) *Backend {
	f.t.Helper()
	f.mu.Lock()
	l := connqueue.New(nodeAddr(id))
	f.listeners[id] = l
	f.mu.Unlock()

	b, err := Open(context.Background(), Config{
		Dir: filepath.Join(f.dir, id), NodeID: id, Log: testLog(f.t), Bootstrap: bootstrap,
		Stream: &layer{f, id, l}, Forward: &forwarder{f, id},
		ObserveCommit: f.newDisk(),
	})
	if err != nil {
		f.t.Fatalf("start %s: %v", id, err)
	}

	f.mu.Lock()
	f.hosts[id] = b
	f.mu.Unlock()
	return b
}

// newDisk returns a function that delays a commit by its two flushes, after those of earlier commits.
func (f *fabric) newDisk() func(time.Duration) {
	busy := make(chan struct{}, 1)
	return func(time.Duration) {
		if flush := time.Duration(f.flush.Load()); flush > 0 {
			busy <- struct{}{}
			<-time.After(2 * flush)
			<-busy
		}
	}
}

// stop closes a host. To the others it is as good as dead: connections break
// and nobody listens.
func (f *fabric) stop(id string) {
	f.t.Helper()
	f.mu.Lock()
	b := f.hosts[id]
	delete(f.hosts, id)
	delete(f.listeners, id)
	f.mu.Unlock()
	if err := b.Close(); err != nil {
		f.t.Errorf("stop %s: %v", id, err)
	}
}

func (f *fabric) host(id string) *Backend {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.hosts[id]
}

func (f *fabric) ids() []string {
	f.mu.Lock()
	defer f.mu.Unlock()
	var ids []string
	for i := 1; i < 100; i++ {
		if id := fmt.Sprintf("n%d", i); f.hosts[id] != nil {
			ids = append(ids, id)
		}
	}
	return ids
}

func (f *fabric) stores() []store.Store {
	var all []store.Store
	for _, id := range f.ids() {
		all = append(all, f.host(id))
	}
	return all
}

// isolate cuts a host off from all others, or connects it again.
func (f *fabric) isolate(id string, off bool) {
	var others []string
	for i := 1; i < 100; i++ {
		others = append(others, fmt.Sprintf("n%d", i))
	}
	f.part(id, off, others...)
}

// part cuts a host off from some others, or connects it again.
func (f *fabric) part(id string, off bool, others ...string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, other := range others {
		f.cut[[2]string{id, other}], f.cut[[2]string{other, id}] = off, off
	}
	for c, link := range f.conns {
		if f.cut[link] {
			_ = c.Close()
			delete(f.conns, c)
		}
	}
}

// hold lets whatever arrives at a host wait until release, and is no hindrance to what it sends.
func (f *fabric) hold(id string) (release func()) {
	f.mu.Lock()
	defer f.mu.Unlock()
	gate := make(chan struct{})
	f.held[id] = gate
	return sync.OnceFunc(func() {
		f.mu.Lock()
		defer f.mu.Unlock()
		delete(f.held, id)
		close(gate)
	})
}

// arrived counts what waits at a held host and came from another.
func (f *fabric) arrived(id, from string) int {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.late[[2]string{id, from}]
}

func (f *fabric) linked(a, b string) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	return !f.cut[[2]string{a, b}]
}

// layer is one host's StreamLayer.
type layer struct {
	f    *fabric
	node string
	l    *connqueue.Listener
}

func (y *layer) Listener() net.Listener { return y.l }

func (y *layer) Dial(ctx context.Context, node string) (net.Conn, error) {
	y.f.mu.Lock()
	l, cut := y.f.listeners[node], y.f.cut[[2]string{y.node, node}]
	y.f.mu.Unlock()
	if l == nil || cut {
		y.f.refused.Add(1)
		return nil, fmt.Errorf("dial %s: connection refused", node)
	}

	here, there := net.Pipe()
	if err := l.Deliver(ctx, &heldConn{there, y.f, [2]string{node, y.node}}); err != nil {
		y.f.refused.Add(1)
		return nil, fmt.Errorf("dial %s: %w", node, err)
	}

	y.f.mu.Lock()
	defer y.f.mu.Unlock()
	y.f.conns[here] = [2]string{y.node, node}
	return &countedConn{&heldConn{here, y.f, [2]string{y.node, node}}, &y.f.written}, nil
}

// heldConn is read by a host that may be held.
type heldConn struct {
	net.Conn
	f    *fabric
	link [2]string // who reads, who wrote
}

func (c *heldConn) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	c.f.mu.Lock()
	gate := c.f.held[c.link[0]]
	if gate != nil && err == nil {
		c.f.late[c.link]++
		c.f.mu.Unlock()
		<-gate
		c.f.mu.Lock()
		c.f.late[c.link]--
	}
	c.f.mu.Unlock()
	return n, err
}

type countedConn struct {
	net.Conn
	n *atomic.Int64
}

func (c *countedConn) Write(p []byte) (int, error) {
	c.n.Add(1)
	return c.Conn.Write(p)
}

// forwarder calls the other host's backend as an RPC server would.
type forwarder struct {
	f    *fabric
	node string
}

var errLost = errors.New("connection reset")

func (w *forwarder) peer(leader string) (*Backend, error) {
	b := w.f.host(leader)
	if b == nil || !w.f.linked(w.node, leader) {
		return nil, fmt.Errorf("dial %s: connection refused: %w", leader, errdefs.ErrUnavailable)
	}
	return b, nil
}

func (w *forwarder) Txn(ctx context.Context, leader string, t store.Txn) (store.Revision, error) {
	if w.f.hung.Load() == leader {
		<-ctx.Done()
		return 0, ctx.Err()
	}

	b, err := w.peer(leader)
	if err != nil {
		return 0, err
	}
	rev, err := b.LocalTxn(ctx, t)
	if n := w.f.loseAnswers.Load(); n > 0 && w.f.forwarded.Add(1)%n == 0 {
		return 0, fmt.Errorf("call %s: %w (%w)", leader, errLost, errdefs.ErrUnavailable)
	}
	return rev, err
}

func (w *forwarder) Range(ctx context.Context, leader, prefix string) ([]store.Pair, store.Revision, error) {
	b, err := w.peer(leader)
	if err != nil {
		return nil, 0, err
	}
	pairs, rev, err := b.LocalRange(ctx, prefix)
	w.f.downloaded.Add(int64(len(pairs)))
	return pairs, rev, err
}

// eventually polls until ok, for at most a minute.
func eventually(t testing.TB, what string, ok func() bool) {
	t.Helper()
	tick := time.NewTicker(2 * time.Millisecond)
	defer tick.Stop()
	deadline := time.After(time.Minute)
	for !ok() {
		select {
		case <-tick.C:
		case <-deadline:
			t.Fatalf("not within a minute: %s", what)
		}
	}
}

// waitLeader waits until b knows a leader, by its channel, and returns its ID.
func waitLeader(t testing.TB, b *Backend) string {
	t.Helper()
	deadline := time.After(time.Minute)
	for {
		changed := b.leaderChanged()
		if id, ok := b.Leader(); ok {
			return id
		}
		select {
		case <-changed:
		case <-deadline:
			t.Fatalf("%s knows no leader after a minute", b.node)
		}
	}
}

// bubble runs a test in virtual time, where a busy machine causes no election. It fails if goroutines are left behind.
func bubble(t *testing.T, test func(*testing.T)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		t.Cleanup(func() { <-time.After(time.Minute) }) // after the hosts have closed, what waits for a timer ends
		test(t)
	})
}
