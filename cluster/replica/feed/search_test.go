package feed

import (
	"context"
	"log/slog"
	"net"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/minictl/minictl/cluster/data/node"
	"github.com/minictl/minictl/cluster/network/connqueue"
	"github.com/minictl/minictl/cluster/network/rpc"
)

// manager answers callStatus after a delay.
type manager struct {
	status Status
	delay  time.Duration
	asked  atomic.Int32
}

// workerOf returns a Follower that is not running. It needs a synctest bubble.
func workerOf(t *testing.T, a, b *manager) *Follower {
	t.Helper()

	ports := map[node.ID]*connqueue.Listener{}
	for id, m := range map[node.ID]*manager{"a": a, "b": b} {
		status := callStatus.Handle(func(ctx context.Context, _ struct{}) (Status, error) {
			m.asked.Add(1)
			select {
			case <-time.After(m.delay):
			case <-ctx.Done():
			}
			return m.status, nil
		})

		s := rpc.NewServer(rpc.ServerConfig{
			Log: slog.New(slog.DiscardHandler), Find: rpc.Handlers{status}.Find,
			Peer:   func(net.Conn) node.ID { return "w" },
			Member: func(node.ID) (node.Node, bool) { return node.Node{}, true },
		})
		ports[id] = connqueue.New(&net.TCPAddr{})
		go s.Serve(ports[id])
		t.Cleanup(func() { s.Close() })
	}

	client := rpc.NewClient(func(ctx context.Context, id node.ID) (net.Conn, error) {
		near, far := net.Pipe()
		return near, ports[id].Deliver(ctx, far)
	}, nil)
	t.Cleanup(client.Close)

	f := &Follower{ctx: t.Context(), cfg: Config{
		Log:           slog.New(slog.DiscardHandler),
		MajorityAlive: func() bool { return false },
		ScaleTimeout:  func(_ node.ID, d time.Duration) time.Duration { return d },
		Client:        func() rpc.Sender { return client },
		Managers:      func() []node.ID { return []node.ID{"a", "b"} },
		Members:       func() int { return 3 },
	}}
	f.leader.init()
	t.Cleanup(f.running.Wait)
	return f
}

func TestSearchWaitsForABusyLeader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		leader := &manager{status: Status{Leads: true}, delay: 3 * time.Second}
		if got, _ := workerOf(t, &manager{}, leader).search(t.Context()); got != "b" || leader.asked.Load() != 1 {
			t.Errorf("found %q, and asked the leader %d times", got, leader.asked.Load())
		}
	})
}

func TestSearchTakesNewsBesideADeadLeader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		began := time.Now()
		got, _ := workerOf(t, &manager{status: Status{Index: 7}}, &manager{delay: time.Hour}).search(t.Context())
		if got != "a" || time.Since(began) > time.Second {
			t.Errorf("found %q in %v", got, time.Since(began))
		}
	})
}

func TestManyWorkersAskLessOften(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		candidate := &manager{}
		f := workerOf(t, candidate, &manager{})
		f.cfg.Members = func() int { return 50 }

		if f.search(t.Context()); candidate.asked.Load() > 5 {
			t.Errorf("asked %d times in %v", candidate.asked.Load(), searchTimeout)
		}
	})
}

// A leader that stalls is none for the time, but keeps its stream until another one is found.
func TestStreamOutlastsAStall(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		successor := &manager{status: Status{Leads: true}, delay: 3 * time.Second}
		f := workerOf(t, &manager{delay: time.Hour}, successor)
		f.leader.hear("a", Status{Leads: true})

		const stall = deadAfter + time.Second
		heard := make(chan struct{}, 1)
		time.AfterFunc(stall, func() {
			if _, ok := f.Leader(); ok {
				t.Error("a silent leader still counts")
			}
			heard <- struct{}{}
		})

		began := time.Now()
		f.watch(t.Context(), f.cfg.Client(), "a", heard)
		if took, want := time.Since(began), stall+deadAfter+successor.delay; took != want {
			t.Errorf("the stream was given up after %v, want %v", took, want)
		}
	})
}

// Neither the silent leader's own answer nor a follower's newer state is a reason to fetch everything again.
func TestStreamOutlastsAnswers(t *testing.T) {
	for name, managers := range map[string][2]*manager{
		"the leader's": {{status: Status{Leads: true}}, {}},
		"a follower's": {{delay: time.Hour}, {status: Status{Index: 7}}},
	} {
		synctest.Test(t, func(t *testing.T) {
			f := workerOf(t, managers[0], managers[1])

			began := time.Now()
			f.watch(t.Context(), f.cfg.Client(), "a", nil)
			if took, want := time.Since(began), deadAfter+searchTimeout; took != want {
				t.Errorf("%s: the stream was given up after %v, want %v", name, took, want)
			}
		})
	}
}
