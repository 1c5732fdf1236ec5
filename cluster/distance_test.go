package cluster

import (
	"context"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/minictl/minictl/cluster/network/transport"

	"github.com/minictl/minictl/testing/memnet"
)

// deaths is a log handler that counts the members that a host gives up, however briefly.
type deaths struct {
	slog.Handler
	n *atomic.Int32
}

func (deaths) Enabled(_ context.Context, l slog.Level) bool { return l >= slog.LevelWarn }
func (d deaths) WithAttrs([]slog.Attr) slog.Handler         { return d }

func (d deaths) Handle(_ context.Context, r slog.Record) error {
	if r.Message == "member is down" {
		d.n.Add(1)
	}
	return nil
}

// distant is a cluster whose hosts are far apart and lose 1 % of their packets.
type distant struct {
	hosts  []*host
	deaths atomic.Int32
}

func newDistant(t *testing.T, roundTrip time.Duration, managers, workers int) *distant {
	t.Helper()
	seed := rand.Uint64()
	t.Logf("seed %d", seed)

	d := &distant{}
	counted := func(c *Config) { c.Log = slog.New(deaths{slog.DiscardHandler, &d.deaths}) }
	lan.Distance(roundTrip/2, 0, seed) // a join may fail after several losses in a row

	first := newHost(t, "m0", counted)
	first.init(t)
	d.hosts = append(d.hosts, first)
	for i := 1; i < managers; i++ {
		d.hosts = append(d.hosts, newHost(t, fmt.Sprint("m", i), counted))
		d.hosts[i].join(t, first)
	}
	for i := range workers {
		d.hosts = append(d.hosts, newWorker(t, fmt.Sprint("w", i), first, counted))
	}

	lan.Distance(roundTrip/2, 1, seed)
	pass(10 * time.Second)
	return d
}

// staysCalm writes on one host after the other for ten minutes. The pauses matter: writes stand in for heartbeats.
func (d *distant) staysCalm(t *testing.T) {
	t.Helper()
	term, deaths := d.hosts[0].LocalStore.Term(), d.deaths.Load()
	for i, end := 0, time.Now().Add(10*time.Minute); time.Now().Before(end); i++ {
		put(t, d.hosts[i%len(d.hosts)], "x", fmt.Sprint(i))
		pass(5 * time.Second)
	}

	if n := d.deaths.Load() - deaths; n > 0 {
		t.Errorf("%d false deaths", n)
	}
	for _, h := range d.hosts {
		if now := h.LocalStore.Term(); now != term {
			t.Errorf("%s: elections took the term from %d to %d", h.cfg.Name, term, now)
		}
	}
}

func TestDistanceCausesNoDeathAndNoElection(t *testing.T) {
	for _, roundTrip := range []time.Duration{100 * time.Millisecond, 200 * time.Millisecond} {
		t.Run(roundTrip.String(), func(t *testing.T) {
			bubble(t, func(t *testing.T) { newDistant(t, roundTrip, 3, 1).staysCalm(t) })
		})
	}
}

// With one voter gone, the leader's lease hangs on a single connection.
func TestDistantLeaderIsReplacedOnce(t *testing.T) {
	bubble(t, func(t *testing.T) {
		d := newDistant(t, 100*time.Millisecond, 3, 0)
		dead := d.hosts[0]
		d.hosts = d.hosts[1:]
		lan.Change(func(cuts map[memnet.Link]bool) {
			for _, h := range d.hosts {
				cuts[memnet.Link{dead.addr.Addr(), h.addr.Addr()}], cuts[memnet.Link{h.addr.Addr(), dead.addr.Addr()}] = true, true
			}
		})

		eventually(t, "a new leader", func() bool {
			return slices.ContainsFunc(d.hosts, func(h *host) bool { return h.LocalStore.Leads() })
		})
		pass(30 * time.Second)
		if d.deaths.Load() == 0 {
			t.Error("the true death was not counted")
		}

		d.staysCalm(t)
	})
}

func TestPatienceFollowsDistance(t *testing.T) {
	bubble(t, func(t *testing.T) {
		all := managers(t, 2)
		a := all[0]
		if got := a.View.ScaleTimeout(time.Second); got != time.Second {
			t.Errorf("on a LAN: %v", got)
		}

		lan.Distance(100*time.Millisecond, 0, 0)
		pass(time.Minute)
		a.Peers.Session().Transport.Drop(string(all[1].id()), transport.Shared) // the next call has to connect first
		if lags := a.LocalStore.Lags(t.Context()); len(lags) != 2 {
			t.Errorf("the distant host was not waited for: %v", lags)
		}

		all[1].close(t)
		eventually(t, "a dead host does not count", func() bool { return a.View.ScaleTimeout(time.Second) == time.Second })
	})
}
