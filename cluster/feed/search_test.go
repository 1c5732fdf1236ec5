package feed

import (
	"context"
	"log/slog"
	"net"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/minictl/minictl/cluster/connqueue"
	"github.com/minictl/minictl/cluster/node"
	"github.com/minictl/minictl/cluster/rpc"
)

// manager answers callStatus after a delay.
type manager struct {
	status Status
	delay  time.Duration
	asked  atomic.Int32
}

// searchAmong runs one search in a synctest bubble.
func searchAmong(t *testing.T, a, b *manager) node.ID {
	t.Helper()

	ports := map[string]*connqueue.Listener{}
	for id, m := range map[string]*manager{"a": a, "b": b} {
		s := rpc.NewServer(func(net.Conn) string { return "w" }, func(string, string) error { return nil }, slog.New(slog.DiscardHandler))
		rpc.Handle(s, callStatus, func(ctx context.Context, _ struct{}) (Status, error) {
			m.asked.Add(1)
			select {
			case <-time.After(m.delay):
			case <-ctx.Done():
			}
			return m.status, nil
		})

		ports[id] = connqueue.New(&net.TCPAddr{})
		go s.Serve(ports[id])
		defer s.Close()
	}

	client := rpc.NewClient(func(ctx context.Context, id string) (net.Conn, error) {
		near, far := net.Pipe()
		return near, ports[id].Deliver(ctx, far)
	})
	defer client.Close()

	f := &Follower{ctx: t.Context(), cfg: Config{
		Client:   func() *rpc.Client { return client },
		Managers: func() []node.ID { return []node.ID{"a", "b"} },
	}}
	defer f.running.Wait()

	source, _ := f.search()
	return source
}

func TestSearchWaitsForABusyLeader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		leader := &manager{status: Status{Leads: true}, delay: 3 * time.Second}
		if got := searchAmong(t, &manager{}, leader); got != "b" || leader.asked.Load() != 1 {
			t.Errorf("found %q, and asked the leader %d times", got, leader.asked.Load())
		}
	})
}

func TestSearchTakesNewsBesideADeadLeader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		began := time.Now()
		got := searchAmong(t, &manager{status: Status{Index: 7}}, &manager{delay: time.Hour})
		if got != "a" || time.Since(began) > time.Second {
			t.Errorf("found %q in %v", got, time.Since(began))
		}
	})
}
