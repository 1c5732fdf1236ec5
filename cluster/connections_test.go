package cluster

import (
	"context"
	"sync/atomic"
	"testing"
	"time"

	"github.com/minictl/minictl/cluster/network/rpc"
)

// TestJoinOpensFewConnections needs virtual time: members probe one that stands still, and each probe is a connection.
func TestJoinOpensFewConnections(t *testing.T) {
	bubble(t, func(t *testing.T) {
		var dials atomic.Int32
		hello := rpc.Call[int, int]{Name: "hello", Callers: rpc.Managers}
		add := func(name string) *host {
			h := newHost(t, name, func(c *Config) { c.Network = meteredWire{c.Network, &dials} })
			h.Peers.Serve(rpc.Handlers{hello.Handle(func(_ context.Context, n int) (int, error) { return n, nil })})
			return h
		}

		all := []*host{add("a")}
		all[0].init(t)
		for _, name := range []string{"b", "c", "d", "e", "f"} {
			h := add(name)
			all = append(all, h)

			dials.Store(0)
			h.join(t, all[0])
			pass(time.Second)
			for _, from := range all { // so that no pair's connection comes after the count
				for _, to := range all {
					if _, err := hello.Do(t.Context(), from.Peers, to.id(), 0); err != nil {
						t.Fatalf("%s calls %s: %v", from.cfg.Name, to.cfg.Name, err)
					}
				}
			}

			got, most := int(dials.Load()), 3*len(all)+6
			if t.Logf("host %d: %d connections", len(all), got); got > most {
				t.Errorf("more than %d", most)
			}
		}
	})
}
