package cluster

import (
	"net/netip"
	"os"
	"slices"
	"testing"
	"time"

	"github.com/containerd/errdefs"

	"github.com/minictl/minictl/cluster/data/machine"
	"github.com/minictl/minictl/cluster/feature/clones"
	"github.com/minictl/minictl/cluster/store"
)

func onBoard(uuid string) func(*Config) {
	return func(c *Config) { c.Machine = func() machine.Marks { return machine.Marks{Board: uuid} } }
}

// rented returns a host with marks and an interface, whose address is silent while it is off.
func rented(t *testing.T, name string) *host {
	t.Helper()
	h := newHost(t, name, onBoard(name))
	carded(t, h)
	return h
}

// image returns a copy of a host's disk. The host is left switched off.
func (h *host) image(t *testing.T) string {
	t.Helper()
	h.close(t)
	dir := memDir(t)
	must(t, os.CopyFS(dir, os.DirFS(h.cfg.Dir)))
	return dir
}

// bootImage starts a copy of an image at another address.
func bootImage(t *testing.T, image, board string, configure ...func(*host)) *host {
	t.Helper()
	h := &host{addr: freeAddr(), applied: map[string]int{}, members: make(chan struct{}, 1)}
	h.cfg = Config{Dir: memDir(t), Name: "copy", Version: "test", Log: testLog(t, "copy "+board), Kinds: testKinds()}
	must(t, os.CopyFS(h.cfg.Dir, os.DirFS(image)))
	onBoard(board)(&h.cfg)
	for _, f := range configure {
		f(h)
	}

	if h.cfg.Network == nil {
		c := cardsOf(h)
		h.cfg.Addresses, h.cfg.Network = c, cardWire{lanWire{lan.Wire(h.addr.Addr())}, c}
	}
	h.open(t)
	return h
}

// keptOut reports whether a machine has no port, no leader, no tunnel and no way to write.
func (h *host) keptOut(t *testing.T) bool {
	t.Helper()
	_, led := h.LocalStore.Leader()
	_, err := h.LocalStore.Store().Txn(t.Context(), store.Txn{Then: []store.Op{{Key: "x", Value: []byte("1")}}})
	keys := h.Encryption.Keys()
	return !h.Peers.Listening() && !led && !h.View.Status().HasLeader && errdefs.IsUnavailable(err) && keys.Withheld && !keys.Ready
}

func (h *host) stands(s machine.Standing) func() bool {
	return func() bool { return h.View.Standing() == s }
}

func (h *host) names(c *host) func() bool {
	return func() bool {
		return slices.Contains(h.View.Status().Copies, clones.Clone{Of: c.id(), Addr: c.addr.Addr()})
	}
}

// TestCopyStaysOut: a copy is never the host, whichever of them and of the managers is switched off, and even if it forgets.
func TestCopyStaysOut(t *testing.T) {
	for _, of := range []string{"a worker", "a learner", "the only manager"} {
		t.Run(of, func(t *testing.T) {
			bubble(t, func(t *testing.T) {
				withTunnels(t)
				a, b := rented(t, "a"), rented(t, "b")
				must(t, a.Membership.Init(t.Context(), InitOptions{Advertise: a.addr, MTU: 1500, Encrypt: new(true)}))
				token := a.workerToken(t)
				if of == "a learner" {
					token = a.token(t)
				}
				must(t, b.Membership.Join(t.Context(), b.options(token, a)))
				eventually(t, "b has a key", func() bool { return b.Encryption.Keys().Ready })

				original, other := b, a
				if of == "the only manager" {
					original, other = a, b
				}
				image := original.image(t)
				original.open(t)
				both := func() bool { return a.alive() == "a b" && b.alive() == "a b" }
				eventually(t, "the original is back", both)

				c := bootImage(t, image, "c")
				holds(t, clones.Grace/2, "the copy is out from its start", func() bool { return c.keptOut(t) && both() })
				if !c.stands(machine.Copy)() || !a.names(c)() || !b.names(c)() {
					t.Fatalf("it stands as %q, and a knows of %v", c.View.Standing(), a.View.Status().Copies)
				}
				if err := c.Clones.Claim(t.Context()); !errdefs.IsFailedPrecondition(err) {
					t.Errorf("a claim beside the original: %v", err)
				}

				original.close(t)
				c.reopen(t)
				other.reopen(t)
				holds(t, 2*clones.Grace, "the copy stays out", func() bool { return c.keptOut(t) })

				c.close(t)
				eventually(t, "a copy that is off is not named", func() bool { return len(other.View.Status().Copies) == 0 })
				other.reopen(t)
				c = bootImage(t, image, "c")
				eventually(t, "the copy is reminded", c.stands(machine.Copy))

				original.open(t)
				eventually(t, "the original is back", both)
				must(t, c.Membership.Leave(t.Context(), false))
				if c.id() == original.id() || len(a.View.Status().Copies) > 0 || !both() {
					t.Errorf("after the leave, a hears %q and knows of %v", a.alive(), a.View.Status().Copies)
				}

				c.join(t, a)
				c.reopen(t)
				within(t, clones.Grace/2, "it is a host of its own", func() bool { return a.alive() == "a b copy" })
			})
		})
	}
}

// TestCopyBootsFirst: the original is switched off for its snapshot, and is slower to come back, or has only stopped its daemon.
func TestCopyBootsFirst(t *testing.T) {
	for name, away := range map[string]time.Duration{"off": clones.Grace * 3 / 4, "without a daemon": 5 * clones.Grace} {
		t.Run(name, func(t *testing.T) {
			bubble(t, func(t *testing.T) {
				a, b := newHost(t, "a"), rented(t, "b") // a's wire has closed ports refuse
				a.init(t)
				b.join(t, a)
				c := bootImage(t, b.image(t), "c")
				unplug(b, name == "off", a)
				holds(t, away, "the copy waits", func() bool { return c.keptOut(t) && c.stands(machine.Waiting)() })

				unplug(b, false, a)
				b.open(t)
				eventually(t, "the copy knows", c.stands(machine.Copy))
				converse(t, a, b)
			})
		})
	}
}

// TestCopyOfAHostThatHasMoved: the only manager learns of its copy, whose disk knows only its earlier address.
func TestCopyOfAHostThatHasMoved(t *testing.T) {
	bubble(t, func(t *testing.T) {
		a := rented(t, "a")
		a.init(t)
		w := newWorker(t, "w", a)
		image := a.image(t)
		a.open(t)

		a.addr = netip.AddrPortFrom(a.addr.Addr(), a.addr.Port()+10)
		must(t, a.Membership.Advertise(t.Context(), InitOptions{Advertise: a.addr}))
		eventually(t, "the worker follows", func() bool { return recordOf(w, a).Addr == a.addr })

		c := bootImage(t, image, "c")
		eventually(t, "the manager names the copy", a.names(c))
	})
}

// TestIsolatedCopyWaits: silence is no sign that the original is gone.
func TestIsolatedCopyWaits(t *testing.T) {
	bubble(t, func(t *testing.T) {
		a, b := rented(t, "a"), rented(t, "b")
		a.init(t)
		b.join(t, a)
		image := a.image(t)
		a.open(t)

		c := bootImage(t, image, "c", func(c *host) { unplug(c, true, a, b) })
		holds(t, 3*clones.Grace, "the copy of the only voter does not lead", func() bool { return c.keptOut(t) })
		unplug(c, false, a, b)
		eventually(t, "the copy knows", c.stands(machine.Copy))
	})
}

// TestMachineIsReplaced: a disk on a new machine replaces a dead host unaided, or by a claim if it was refused before. The old
// machine is the copy from then on.
func TestMachineIsReplaced(t *testing.T) {
	for _, how := range []string{"unaided", "by a claim", "the only manager"} {
		t.Run(how, func(t *testing.T) {
			bubble(t, func(t *testing.T) {
				withTunnels(t)
				a, b := rented(t, "a"), rented(t, "b")
				must(t, a.Membership.Init(t.Context(), InitOptions{Advertise: a.addr, MTU: 1500, Encrypt: new(true)}))
				must(t, b.Membership.Join(t.Context(), b.options(a.workerToken(t), a)))
				eventually(t, "b has a key", func() bool { return b.Encryption.Keys().Ready })

				old, other := b, a
				if how == "the only manager" {
					old, other = a, b
				}
				oldKey, image := old.Encryption.Keys().Private, old.image(t)

				var c *host
				if how == "by a claim" {
					old.open(t)
					c = bootImage(t, image, "c")
					eventually(t, "the copy is named", other.names(c))
					old.close(t)
					must(t, c.Clones.Claim(t.Context()))
				} else {
					c = bootImage(t, image, "c")
				}

				within(t, 2*clones.Grace, "the new machine is the host, with a tunnel", func() bool {
					n, _ := other.local.Node(c.id())
					return n.Addr == c.addr && other.alive() == "a b" && slices.Contains(tunnels.reached(other.id()), c.id())
				})
				if c.Encryption.Keys().Private == oldKey || len(other.View.Status().Copies) > 0 {
					t.Errorf("it has the old machine's key, or is still named: %v", other.View.Status().Copies)
				}

				if how == "unaided" { // the record alone keeps the old machine out
					c.close(t)
					eventually(t, "the host is down", func() bool { return other.alive() == "a" })
				}
				old.open(t)
				eventually(t, "the old machine is the copy", func() bool { return old.stands(machine.Copy)() && old.keptOut(t) })

				c.reopen(t)
				within(t, clones.Grace/2, "the new machine waits no more", func() bool { return other.alive() == "a b" && c.Peers.Listening() })
			})
		})
	}
}

// TestAllMachinesAreReplaced: the disks move to new machines with the same addresses, and do not wait for each other.
func TestAllMachinesAreReplaced(t *testing.T) {
	bubble(t, func(t *testing.T) {
		all := managers(t, 3)
		for _, board := range []string{"old ", "new "} {
			for _, h := range all {
				h.close(t)
			}
			for _, h := range all {
				onBoard(board + h.cfg.Name)(&h.cfg)
				h.open(t)
			}
		}

		for _, h := range all {
			if !h.keptOut(t) {
				t.Errorf("%s does not wait", h.cfg.Name)
			}
		}
		within(t, 2*clones.Grace, "there is a leader", func() bool {
			return !slices.ContainsFunc(all, func(h *host) bool { return !h.LocalStore.HasLeader() || len(h.Peers.Live()) < 2 })
		})
		converse(t, all...)
	})
}

// TestCopyLeavesTheExternalStoreAlone, although its credentials would let it rewrite or remove the original's record.
func TestCopyLeavesTheExternalStoreAlone(t *testing.T) {
	bubble(t, func(t *testing.T) {
		a, b, r := externalPair(t)
		onBoard("b")(&b.cfg)
		b.reopen(t)
		image := b.image(t)
		b.open(t)

		c := bootImage(t, image, "c", func(c *host) { c.cfg.External = c.external(storeName, r) })
		eventually(t, "the copy is named", a.names(c))
		must(t, c.Membership.Leave(t.Context(), true))
		holds(t, 10*time.Second, "b's record is its own", func() bool {
			n, _ := a.local.Node(b.id())
			return n.Addr == b.addr
		})
	})
}

// TestCloneOfADialOutHost has the same key and the same private address, in another home. Without marks, only its refusal tells it.
func TestCloneOfADialOutHost(t *testing.T) {
	for _, board := range []string{"c", ""} {
		bubble(t, func(t *testing.T) {
			a := newEncrypted(t, "a")
			x := newHostAt(t, "x", newHome(), 10, onBoard("x")).dialOut(t, Worker, a)
			image := x.image(t)
			x.open(t)
			agree(t, a, x)

			c := bootImage(t, image, board, func(c *host) { c.cfg.Network = newHome().Wire(x.addr.Addr()) })
			eventually(t, "the clone knows, and is named", func() bool { return c.stands(machine.Copy)() && len(a.View.Status().Copies) == 1 })
			talk(t, a, x)

			x.close(t)
			holds(t, 2*clones.Grace, "the clone stays out", func() bool { return c.keptOut(t) })
		})
	}
}
