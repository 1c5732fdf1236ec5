package cluster

import (
	"context"
	"encoding/json"
	"fmt"
	"net"
	"net/netip"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/minictl/minictl/cluster/data/format"
	"github.com/minictl/minictl/cluster/data/keyspace"
	"github.com/minictl/minictl/cluster/data/machine"
	"github.com/minictl/minictl/cluster/data/node"
	"github.com/minictl/minictl/cluster/network/transport"
	"github.com/minictl/minictl/cluster/store"
)

// sees returns another host as this one's members have it.
func (h *host) sees(other *host) Member {
	members := h.View.Members()
	return members[slices.IndexFunc(members, func(m Member) bool { return m.ID == other.id() })]
}

func (h *host) restartWith(t *testing.T, protocol int) {
	t.Helper()
	h.cfg.Protocol = protocol
	h.reopen(t)
}

// garblingWire makes every daemon hang up on this host's probes at once, as 0.4.0 does on all.
type garblingWire struct{ transport.Network }

func (w garblingWire) Dial(ctx context.Context, from netip.Addr, to string) (net.Conn, error) {
	conn, err := w.Network.Dial(ctx, from, to)
	if err != nil {
		return nil, err
	}
	return garblingConn{conn}, nil
}

type garblingConn struct{ net.Conn }

func (c garblingConn) Write(b []byte) (int, error) {
	if strings.HasPrefix(string(b), "pro") {
		b = []byte("hello")
	}
	return c.Conn.Write(b)
}

func TestMemberOfAnotherProtocolLacksOnlyItsDaemon(t *testing.T) {
	for _, dialsOut := range []bool{false, true} {
		t.Run(fmt.Sprint("dials out: ", dialsOut), func(t *testing.T) {
			bubble(t, func(t *testing.T) {
				a := newEncrypted(t, "a", func(c *Config) { c.Network = garblingWire{c.Network} })
				var b *host
				if dialsOut {
					b = newHostAt(t, "b", newHome(), 10).dialOut(t, Worker, a)
				} else {
					b = newWorker(t, "b", a)
				}
				_, err := b.Endpoints.Publish(t.Context(), []Record{record("e1", "n1", 2)}, nil)
				must(t, err)

				b.restartWith(t, node.Protocol-1)
				areApart := func() bool { return a.sees(b).OtherProtocol && b.sees(a).OtherProtocol }
				within(t, 6*time.Second, "each knows of the other's protocol", areApart)
				holds(t, 3*time.Minute, "b's containers stay in service", func() bool {
					return areApart() && a.sees(b).State == DaemonDown && b.sees(a).State == DaemonDown && a.Endpoints.Records("n1")[0].Alive
				})
				if status := b.View.Status(); status.Refused != "" || status.Standing != machine.Host || status.Fork != nil || b.Peers.Removed() {
					t.Errorf("b's status is %+v", status)
				}

				b.restartWith(t, node.Protocol)
				within(t, time.Second, "b is back", func() bool { return a.alive() == "a b" && b.alive() == "a b" && !a.sees(b).OtherProtocol })
			})
		})
	}
}

func TestOtherProtocolFollowsTheDaemon(t *testing.T) {
	bubble(t, func(t *testing.T) {
		a := managers(t, 1)[0]
		b := newWorker(t, "b", a)
		b.close(t)
		unplug(b, true, a)
		eventually(t, "b is down", func() bool { return a.sees(b).State == Down })
		pass(5 * time.Minute)

		unplug(b, false, a)
		b.restartWith(t, node.Protocol-1)
		within(t, time.Second, "b has returned with another protocol", func() bool { return a.sees(b).OtherProtocol })

		b.close(t)
		within(t, 2*time.Second, "that daemon is gone", func() bool { return !a.sees(b).OtherProtocol })
		if state := a.sees(b).State; state != DaemonDown {
			t.Errorf("b's state is %v", state)
		}
	})
}

func TestJoinOfAnotherProtocolIsRefused(t *testing.T) {
	bubble(t, func(t *testing.T) {
		a, b := newHost(t, "a", func(c *Config) { c.Protocol, c.Version = node.Protocol+1, "9.9.9" }), newHost(t, "b")
		a.init(t)

		wantError(t, b.Membership.Join(t.Context(), b.options(a.token(t), a)), "install minictl 9.9.9 on this host")
		if len(a.View.Members()) != 1 || b.View.Clustered() {
			t.Error("b has joined")
		}
	})
}

func TestJoinOfAnEarlierReleasesExternalStoreIsRefused(t *testing.T) {
	bubble(t, func(t *testing.T) {
		a, b, r := externalPair(t)
		b.close(t)
		earlier := b.View.Self()
		earlier.Protocol, earlier.Version = node.Protocol-1, "0.4.0"
		must(t, store.PutJSON(t.Context(), a.LocalStore.Store(), nil, map[string]any{node.Key(b.id()): earlier}))

		c := externalHost(t, "c", r)
		_, err := Open(t.Context(), c.cfg)
		wantError(t, err, "runs minictl 0.4.0, as on b")

		putFormat(t, a, node.Protocol) // b has missed the switch
		if c.open(t); !c.View.Clustered() {
			t.Error("c has not joined")
		}
	})
}

func putFormat(t *testing.T, h *host, protocol int) {
	t.Helper()
	value, err := json.Marshal(format.Record{Protocol: protocol})
	must(t, err)
	put(t, h, keyspace.Format, string(value))
}

func TestStoreOfALaterReleaseIsNotUsed(t *testing.T) {
	bubble(t, func(t *testing.T) {
		alone := newHost(t, "alone")
		a, b, _ := externalPair(t)
		putFormat(t, alone, node.Protocol+1)
		putFormat(t, a, node.Protocol+1)

		for _, h := range []*host{alone, b} {
			_, err := h.LocalStore.Store().Txn(t.Context(), store.Txn{Then: []store.Op{{Key: "x"}}})
			wantError(t, err, "belongs to a newer minictl")
		}

		alone.close(t)
		_, err := Open(t.Context(), alone.cfg)
		wantError(t, err, "belongs to a newer minictl")
	})
}

func TestJointRestartElectsAtOnce(t *testing.T) {
	bubble(t, func(t *testing.T) {
		hosts := managers(t, 3)
		pass(10 * time.Second) // until all know that all vote
		for _, h := range hosts {
			h.close(t)
		}
		for _, h := range hosts {
			h.open(t)
		}

		began := time.Now()
		for _, h := range hosts {
			put(t, h, "x", "1")
		}
		if took := time.Since(began); took > 1500*time.Millisecond {
			t.Errorf("the first writes took %v", took)
		}

		term := hosts[0].LocalStore.Term()
		follower := hosts[slices.IndexFunc(hosts, func(h *host) bool { return !h.LocalStore.Leads() })]
		follower.reopen(t)
		if pass(10 * time.Second); follower.LocalStore.Term() != term {
			t.Error("a follower's restart has cost an election")
		}
	})
}

func TestReadCopy(t *testing.T) {
	read := func(t *testing.T, h *host) Copy {
		t.Helper()
		dir := memDir(t)
		must(t, os.CopyFS(dir, os.DirFS(h.cfg.Dir)))
		c, err := ReadCopy(dir)
		must(t, err)
		return c
	}

	bubble(t, func(t *testing.T) {
		withRaft := managers(t, 1)[0]
		worker := newWorker(t, "w", withRaft)
		withJournal, _, _ := externalPair(t)

		for _, h := range []*host{withRaft, withJournal, newHost(t, "alone")} {
			put(t, h, "x", string(seal(t, h, "secret")))
			if h == withJournal {
				pass(2 * time.Second) // until its file is written
			}

			c := read(t, h)
			i := slices.IndexFunc(c.Pairs, func(p store.Pair) bool { return p.Key == "x" })
			if c.IsWorker || i < 0 {
				t.Fatalf("%s: %+v", h.cfg.Name, c)
			}
			if plain, err := c.Sealer.Open(c.Pairs[i].Value); string(plain) != "secret" {
				t.Errorf("%s: %q, %v", h.cfg.Name, plain, err)
			}
		}

		if c := read(t, worker); !c.IsWorker || len(c.Pairs) > 0 {
			t.Errorf("a worker's copy: %+v", c)
		}
	})
}
