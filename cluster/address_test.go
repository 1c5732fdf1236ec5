package cluster

import (
	"context"
	"errors"
	"maps"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/containerd/errdefs"

	"github.com/minictl/minictl/cluster/data/node"
	"github.com/minictl/minictl/cluster/network/transport"
	"github.com/minictl/minictl/cluster/store"
)

// cards are a host's interfaces in a test.
type cards struct {
	mu   sync.Mutex
	card map[string]netip.Addr
}

func (c *cards) set(name string, a netip.Addr) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.card[name] = a
}

func (c *cards) Interface(a netip.Addr) (string, bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for name, has := range c.card {
		if has == a {
			return name, true
		}
	}
	return "", false
}

func (c *cards) Address(name string, _ netip.Addr) (netip.Addr, bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	a, ok := c.card[name]
	return a, ok && a.IsValid()
}

func cardsOf(h *host) *cards { return &cards{card: map[string]netip.Addr{"eth0": h.addr.Addr()}} }

// carded attaches fake interfaces to a host that is open and not clustered.
func carded(t *testing.T, h *host) *cards {
	t.Helper()
	c := cardsOf(h)
	h.close(t)
	h.cfg.Addresses, h.cfg.Network = c, cardWire{h.cfg.Network, c}
	h.open(t)
	return c
}

// cardWire confines a wire to the addresses of one machine.
type cardWire struct {
	transport.Network
	cards *cards
}

func (w cardWire) Listen(ctx context.Context, addr netip.AddrPort) (net.Listener, net.PacketConn, error) {
	if _, here := w.cards.Interface(addr.Addr()); !here {
		return nil, nil, syscall.EADDRNOTAVAIL
	}
	return w.Network.Listen(ctx, addr)
}

func (w cardWire) Dial(ctx context.Context, from netip.Addr, to string) (net.Conn, error) {
	if _, here := w.cards.Interface(from); from.IsValid() && !here {
		return nil, syscall.EADDRNOTAVAIL
	}
	conn, err := w.Network.Dial(ctx, from, to)
	if errors.Is(err, syscall.ECONNREFUSED) {
		err = syscall.EHOSTUNREACH // a machine that is not there refuses nothing
	}
	return conn, err
}

// heard waits until all hosts see each other and every record points to its owner's address.
func heard(t *testing.T, network string, hosts ...*host) {
	t.Helper()
	var want []string
	at := map[NodeID]netip.Addr{}
	for _, h := range hosts {
		want = append(want, h.cfg.Name)
		at[h.View.Self().ID] = h.addr.Addr()
	}

	slices.Sort(want)
	for _, h := range hosts {
		eventually(t, h.cfg.Name+" hears all", func() bool {
			got := map[NodeID]netip.Addr{}
			for _, r := range h.Endpoints.Records(network) {
				if r.Alive {
					got[r.Owner] = r.VTEP
				}
			}
			return h.alive() == strings.Join(want, " ") && maps.Equal(got, at)
		})
	}
}

// TestAddressChanges: DHCP changes the address of a learner or the leader, with the daemon running or stopped. The
// other members and the records' tunnel endpoints follow.
func TestAddressChanges(t *testing.T) {
	bubble(t, func(t *testing.T) {
		a, b := newHost(t, "a"), newHost(t, "b")
		cardsA, cardsB := carded(t, a), carded(t, b)
		a.init(t)
		b.join(t, a)
		converse(t, a, b)
		heard(t, "n", a, b)

		noted := func(h *host) func() bool {
			return func() bool { return h.local.State().Interfaces[h.addr.Addr()] == "eth0" }
		}

		for name, move := range map[string]struct {
			h *host
			c *cards
		}{"the learner": {b, cardsB}, "the leader": {a, cardsA}} {
			eventually(t, name+" notes its interface", noted(move.h))
			applied := a.appliedCount("n") + b.appliedCount("n")
			move.h.addr = freeAddr()
			move.c.set("eth0", move.h.addr.Addr())
			heard(t, "n", a, b)
			converse(t, a, b)
			if a.appliedCount("n")+b.appliedCount("n") == applied {
				t.Errorf("%s moved, and nobody was told that packets go elsewhere", name)
			}
			eventually(t, name+" notes its interface", noted(move.h))

			move.h.close(t)
			move.h.addr = freeAddr()
			move.c.set("eth0", move.h.addr.Addr())
			move.h.open(t)
			heard(t, "n", a, b)
			converse(t, a, b)
		}

		eventually(t, "the record says so", func() bool {
			p, ok, err := store.Get(t.Context(), a.LocalStore.Store(), node.Key(b.View.Self().ID), true)
			return err == nil && ok && strings.Contains(string(p.Value), b.addr.String())
		})
	})
}

// TestAddressChangesAtOnce: a host is given another address the moment after it has founded or joined a cluster.
func TestAddressChangesAtOnce(t *testing.T) {
	bubble(t, func(t *testing.T) {
		a, b := newHost(t, "a"), newHost(t, "b")
		atA, atB := carded(t, a), carded(t, b)
		a.init(t)
		a.addr = freeAddr()
		atA.set("eth0", a.addr.Addr())
		eventually(t, "a follows", func() bool { return a.View.Self().Addr == a.addr && a.Peers.Session() != nil })
		b.join(t, a)
		b.addr = freeAddr()
		atB.set("eth0", b.addr.Addr())
		eventually(t, "b follows", func() bool { return b.View.Self().Addr == b.addr })
		agree(t, a, b)
	})
}

// TestAllAddressesChange: all hosts change address while their daemons are stopped. Find on one of them reunites the
// cluster.
func TestAllAddressesChange(t *testing.T) {
	bubble(t, func(t *testing.T) {
		hosts := []*host{newHost(t, "a"), newHost(t, "b"), newHost(t, "c")}
		var at []*cards
		for _, h := range hosts {
			at = append(at, carded(t, h))
		}

		a, b, c := hosts[0], hosts[1], hosts[2]
		a.init(t)
		b.join(t, a)
		c.join(t, a)
		converse(t, a, b)

		for _, h := range hosts {
			eventually(t, h.cfg.Name+" notes its interface", func() bool { return h.local.State().Interfaces[h.addr.Addr()] == "eth0" })
		}

		for _, h := range hosts {
			h.close(t)
		}

		for i, h := range hosts {
			h.addr = freeAddr()
			at[i].set("eth0", h.addr.Addr())
		}

		for _, h := range hosts {
			h.open(t)
		}

		for _, h := range hosts {
			eventually(t, h.cfg.Name+" is where it is, alone", func() bool {
				return h.View.Self().Addr == h.addr && h.Peers.Session() != nil && h.alive() == h.cfg.Name
			})
		}

		for _, bad := range []struct {
			node, addr string
			is         func(error) bool
		}{
			{"d", b.addr.String(), errdefs.IsNotFound}, {"a", b.addr.String(), errdefs.IsNotFound}, {"b", "b", errdefs.IsInvalidArgument},
			{"b", b.addr.Addr().String() + ":99999", func(err error) bool {
				return errdefs.IsInvalidArgument(err) && strings.Contains(err.Error(), `"99999" is not a port`)
			}},
			{"b", freeAddr().String(), errdefs.IsUnavailable}, {"b", c.addr.String(), errdefs.IsUnavailable},
		} {
			if err := a.Recovery.Find(t.Context(), bad.node, bad.addr); !bad.is(err) {
				t.Errorf("find %s at %s: %v", bad.node, bad.addr, err)
			}
		}

		for _, h := range []*host{b, c} {
			eventually(t, "a finds "+h.cfg.Name, func() bool { return a.Recovery.Find(t.Context(), h.cfg.Name, h.addr.Addr().String()) == nil })
		}

		for _, h := range hosts {
			// Raft calls those that it has not reached for a while every ten seconds, and no sooner.
			within(t, 5*time.Minute, h.cfg.Name+" sees all, and is heard by the leader", func() bool {
				_, err := h.LocalStore.Store().Txn(t.Context(), store.Txn{Then: []store.Op{{Key: "heard", Value: []byte(h.cfg.Name)}}})
				return h.alive() == "a b c" && err == nil
			})
		}

		converse(t, a, b)
		converse(t, c, b)
	})
}

// TestCopyOfAMember: a machine without marks is cloned, and both run. The one that came first goes on undisturbed. The other is
// told by its address, and kept out until it is a node of its own.
func TestCopyOfAMember(t *testing.T) {
	bubble(t, func(t *testing.T) {
		a, b := newHost(t, "a"), newHost(t, "b")
		carded(t, b)
		a.init(t)
		b.join(t, a)
		eventually(t, "b notes its interface", func() bool { return len(b.local.State().Interfaces) > 0 })
		b.close(t)
		copied := newHost(t, "b-copy")
		copied.close(t)
		if err := os.RemoveAll(copied.cfg.Dir); err != nil {
			t.Fatal(err)
		}

		if err := os.CopyFS(copied.cfg.Dir, os.DirFS(b.cfg.Dir)); err != nil {
			t.Fatal(err)
		}

		b.open(t)
		heardBy := func() bool { return a.alive() == "a b" && b.alive() == "a b" }
		eventually(t, "b is back", heardBy)
		copied.cfg.Addresses = cardsOf(copied)
		copied.open(t)
		if copied.View.Self().ID != b.View.Self().ID {
			t.Fatal("not a copy")
		}

		holds(t, time.Minute, "the copy is out from its start", func() bool { return copied.keptOut(t) })
		converse(t, a, b)
		if n, ok := a.Peers.Session().Gossip.Address(string(b.View.Self().ID)); !heardBy() || !ok || n != b.addr {
			t.Errorf("a sees %q, b at %v", a.alive(), n)
		}
		if err := copied.Membership.Leave(t.Context(), true); err != nil {
			t.Fatal(err)
		}

		copied.join(t, a)
		eventually(t, "three", func() bool { return a.alive() == "a b b-copy" && b.alive() == "a b b-copy" })
	})
}

// TestCopiedBeforeJoining: two machines come from one image on which a daemon had run. The second gets a key of its own
// when it joins.
func TestCopiedBeforeJoining(t *testing.T) {
	bubble(t, func(t *testing.T) {
		a, image := newHost(t, "a"), newHost(t, "image")
		image.close(t)
		a.init(t)
		var all []*host
		for _, name := range []string{"x", "y"} {
			h := newHost(t, name)
			h.close(t)
			if err := os.CopyFS(filepath.Join(h.cfg.Dir, "new"), os.DirFS(image.cfg.Dir)); err != nil {
				t.Fatal(err)
			}
			h.cfg.Dir = filepath.Join(h.cfg.Dir, "new")
			h.open(t)
			all = append(all, h)
		}

		if all[0].View.Self().ID != all[1].View.Self().ID {
			t.Fatal("not from one image")
		}

		for _, h := range all {
			h.join(t, a)
		}

		if all[0].View.Self().ID == all[1].View.Self().ID || len(a.View.Members()) != 3 {
			t.Errorf("%v", names(a.View.Members()))
		}

		converse(t, a, all[0], all[1])
		all[1].close(t)
		all[1].open(t)
		eventually(t, "y is back", func() bool { return a.alive() == "a x y" })
	})
}

// TestJoinsAtOnce has five hosts join concurrently through different members.
func TestJoinsAtOnce(t *testing.T) {
	bubble(t, func(t *testing.T) {
		a, b := pair(t)
		token := a.token(t)
		var wg sync.WaitGroup
		all := []*host{a, b}
		for i, name := range []string{"c", "d", "e", "f", "g"} {
			h, via := newHost(t, name), all[i%2]
			all = append(all, h)
			wg.Go(func() {
				if err := h.Membership.Join(t.Context(), h.options(token, via)); err != nil {
					t.Errorf("%s: %v", name, err)
				}
			})
		}
		wg.Wait()

		for _, h := range all {
			seen := map[string]bool{} // not all at one time: a busy machine lets one look dead for a moment
			eventually(t, h.cfg.Name+" sees all", func() bool {
				for _, m := range h.View.Members() {
					seen[m.Name] = seen[m.Name] || m.Alive()
				}
				return len(seen) == len(all) && !slices.Contains(slices.Collect(maps.Values(seen)), false)
			})
		}

		eventually(t, "five vote", func() bool {
			voters := 0
			for _, m := range a.View.Members() {
				if m.Voter {
					voters++
				}
			}
			return voters == 5
		})
		converse(t, all...)
	})
}
