package cluster

import (
	"bytes"
	"context"
	"crypto/ecdh"
	"fmt"
	"maps"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/containerd/errdefs"

	"github.com/minictl/minictl/cluster/data/keyspace"
	"github.com/minictl/minictl/cluster/data/node"
	"github.com/minictl/minictl/cluster/feature/encryption"
	"github.com/minictl/minictl/cluster/store"
)

// tunnels are the fake WireGuard devices of the current bubble; nil unless the test has called withTunnels.
var tunnels *fakeTunnels

type fakeTunnels struct {
	mu      sync.Mutex
	keys    map[NodeID]encryption.Keys // as last applied; they outlive a daemon
	blocked map[NodeID]bool
	moved   map[NodeID]bool // its packets take the tunnel
	stuck   error           // what Apply returns

	public map[encryption.Key][]byte // by private key; deriving them anew took a third of a simulation's time
}

func newTunnels() *fakeTunnels {
	return &fakeTunnels{
		keys: map[NodeID]encryption.Keys{}, blocked: map[NodeID]bool{}, moved: map[NodeID]bool{}, public: map[encryption.Key][]byte{},
	}
}

func withTunnels(t *testing.T) {
	t.Helper()
	tunnels = newTunnels()
	t.Cleanup(func() { tunnels = nil })
}

func (f *fakeTunnels) block(h *host, on bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.blocked[h.id()] = on
}

func (f *fakeTunnels) of(h *host) encryption.Keys {
	f.mu.Lock()
	defer f.mu.Unlock()

	return f.keys[h.id()]
}

// reached returns the hosts with which a handshake would succeed.
func (f *fakeTunnels) reached(from NodeID) (ids []NodeID) {
	f.mu.Lock()
	defer f.mu.Unlock()

	knows := func(a, b NodeID) bool {
		private, public := f.keys[b].Private, f.keys[a].Public[b]
		if f.public[private] == nil {
			key, _ := ecdh.X25519().NewPrivateKey(private[:])
			f.public[private] = key.PublicKey().Bytes()
		}

		return !f.blocked[b] && bytes.Equal(f.public[private], public[:])
	}
	for to := range f.keys {
		if knows(from, to) && knows(to, from) {
			ids = append(ids, to)
		}
	}

	return ids
}

// fakeTunnel implements encryption.Tunnel.
type fakeTunnel struct {
	all *fakeTunnels
	c   *Cluster
}

func (h *host) newTunnel() encryption.Tunnel {
	if tunnels == nil {
		return nil
	}

	return fakeTunnel{tunnels, h.Cluster}
}

func (f fakeTunnel) ApplyKeys(context.Context) {
	f.all.mu.Lock()
	defer f.all.mu.Unlock()
	f.all.keys[f.c.View.Self().ID] = f.c.Encryption.Keys()
}

// Apply takes a while, as it does with many networks.
func (f fakeTunnel) Apply(ctx context.Context) error {
	<-time.After(300 * time.Millisecond)
	f.ApplyKeys(ctx)

	f.all.mu.Lock()
	defer f.all.mu.Unlock()
	f.all.moved[f.c.View.Self().ID] = f.c.Encryption.Keys().Encrypted

	return f.all.stuck
}

func (f fakeTunnel) Report() encryption.Report {
	return encryption.Report{Reached: f.all.reached(f.c.View.Self().ID)}
}

func encrypt(t *testing.T, h *host, on bool) error {
	t.Helper()

	return h.Encryption.Update(t.Context(), encryption.Change{Encrypt: &on})
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func waiting(t *testing.T, h *host) string {
	t.Helper()
	waits, err := h.Encryption.Progress(t.Context())
	if err != nil {
		return err.Error()
	}

	return strings.Join(waits, "\n")
}

// allEncrypt waits until the hosts say that they are done, encrypt and reach each other.
func allEncrypt(t *testing.T, hosts ...*host) {
	t.Helper()
	within(t, time.Minute, "all hosts encrypt and reach each other", func() bool {
		return waiting(t, hosts[0]) == "" && !slices.ContainsFunc(hosts, func(h *host) bool {
			reached := tunnels.reached(h.id())
			missing := slices.ContainsFunc(hosts, func(o *host) bool { return o != h && !slices.Contains(reached, o.id()) })

			return missing || !tunnels.of(h).Encrypted || h.Encryption.Phase(t.Context()) != encryption.On
		})
	})
}

func TestEncryptionWaitsForEveryHost(t *testing.T) {
	bubble(t, func(t *testing.T) {
		withTunnels(t)
		all := managers(t, 3)
		a, c := all[0], all[2]
		w := newWorker(t, "w", a)

		tunnels.block(w, true)
		must(t, encrypt(t, c, true))
		pass(15 * time.Second)
		if got := waiting(t, c); !strings.Contains(got, "w does not answer a, b, c through the tunnel: is UDP port 7947 open") {
			t.Errorf("with a blocked port: %s", got)
		}

		must(t, encrypt(t, a, false))
		eventually(t, "calling it off removes the keys", func() bool { return !tunnels.of(w).Ready && !tunnels.of(a).Ready })
		if got := waiting(t, c); !strings.Contains(got, "not encrypted") {
			t.Errorf("whoever still waits for the switch hears %q", got)
		}

		tunnels.block(w, false)
		w.close(t)
		must(t, encrypt(t, a, true))
		pass(15 * time.Second)
		if got := waiting(t, c); !strings.Contains(got, "w does not answer: start it") || tunnels.of(a).Encrypted {
			t.Errorf("with a host down: %s", got)
		}

		w.open(t)
		allEncrypt(t, append(all, w)...)

		if err := encrypt(t, a, false); !errdefs.IsFailedPrecondition(err) {
			t.Errorf("turning it off: %v", err)
		}
	})
}

func TestEncryptionIsReportedLast(t *testing.T) {
	bubble(t, func(t *testing.T) {
		withTunnels(t)
		tunnels.stuck = errdefs.ErrInternal // one network that cannot be set up does not hold the switch up
		a := managers(t, 1)[0]

		must(t, encrypt(t, a, true))
		within(t, time.Minute, "the switch is reported", func() bool { return waiting(t, a) == "" })

		tunnels.mu.Lock()
		defer tunnels.mu.Unlock()
		if !tunnels.moved[a.id()] {
			t.Error("the switch is reported while packets still leave in clear")
		}
	})
}

func TestEncryptionOutlivesTheLeader(t *testing.T) {
	for _, after := range []time.Duration{0, 500 * time.Millisecond, time.Second, 1001 * time.Millisecond, 2 * time.Second} {
		t.Run(after.String(), func(t *testing.T) {
			bubble(t, func(t *testing.T) {
				withTunnels(t)
				all := managers(t, 3)
				leader := all[slices.IndexFunc(all, func(h *host) bool { return h.LocalStore.Leads() })]

				must(t, encrypt(t, leader, true))
				pass(after)
				unplug(leader, true, all...)
				pass(10 * time.Second)
				unplug(leader, false, all...)

				allEncrypt(t, all...)
			})
		})
	}
}

// encryptedCluster returns n managers, of which the first was encrypted from its start.
func encryptedCluster(t *testing.T, n int) []*host {
	t.Helper()
	withTunnels(t)

	all := []*host{newHost(t, "a")}
	must(t, all[0].Membership.Init(t.Context(), InitOptions{Advertise: all[0].addr, Encrypt: new(true)}))
	for i := 1; i < n; i++ {
		h := newHost(t, string(rune('a'+i)))
		if h.join(t, all[0]); !h.Encryption.Keys().Encrypted {
			t.Error("a host that has just joined would send in clear")
		}
		all = append(all, h)
	}

	allEncrypt(t, all...)

	return all
}

func TestEncryptionIsForGood(t *testing.T) {
	bubble(t, func(t *testing.T) {
		all := encryptedCluster(t, 2)
		a, b := all[0], all[1]
		before := b.Encryption.Keys()

		// As in a store from before the switch.
		must(t, store.PutJSON(t.Context(), a.LocalStore.Store(), nil, map[string]any{keyspace.Encryption: encryption.Settings{}}))
		rewriteRecords(t, a, func(n *Node) { n.Tunnel = node.Tunnel{} }, a, b)
		pass(5 * time.Second)
		allEncrypt(t, all...)

		a.close(t)
		b.close(t)
		b.openOnly(t)
		if now := b.Encryption.Keys(); !now.Encrypted || now.Private != before.Private || len(now.Public) != 1 {
			t.Errorf("alone after a boot: encrypted %v, %d peers", now.Encrypted, len(now.Public))
		}

		must(t, b.Membership.Leave(t.Context(), true))
		if now := b.Encryption.Keys(); now.Encrypted || now.Ready {
			t.Error("a host that has left keeps its key")
		}
	})
}

func TestKeysRotateOneAtATime(t *testing.T) {
	bubble(t, func(t *testing.T) {
		all := encryptedCluster(t, 3)
		all = append(all, newWorker(t, "w", all[0]))
		allEncrypt(t, all...)

		before := map[*host]encryption.Key{}
		for _, h := range all {
			before[h] = tunnels.of(h).Private
		}

		began := time.Now()
		must(t, all[1].Encryption.Update(t.Context(), encryption.Change{RotateKeys: true}))
		old := func(h *host) bool { return tunnels.of(h).Private == before[h] }
		for slices.ContainsFunc(all, old) && time.Since(began) < 30*time.Second {
			// The network here takes no time, so there is no moment between a host's switch and the others' hearing of it.
			synctest.Wait()
			for _, h := range all {
				if reached := tunnels.reached(h.id()); len(reached) != len(all)-1 {
					t.Fatalf("%s reaches %d hosts", h.cfg.Name, len(reached))
				}
			}
			pass(170 * time.Millisecond)
		}

		for _, h := range all {
			if old(h) {
				t.Errorf("%s has its old key", h.cfg.Name)
			}
		}
		allEncrypt(t, all...)
	})
}

func TestKeysWaitForADaemonThatHasJustStopped(t *testing.T) {
	bubble(t, func(t *testing.T) {
		all := encryptedCluster(t, 2)
		a, w := all[0], newWorker(t, "w", all[0])
		allEncrypt(t, append(all, w)...)
		before := tunnels.of(a).Private

		w.close(t)
		unplug(w, true, all...) // as behind NAT, where no port is seen to be closed
		must(t, a.Encryption.Update(t.Context(), encryption.Change{RotateKeys: true}))

		pass(50 * time.Second)
		if tunnels.of(a).Private != before {
			t.Error("a host replaces its key while another, whose containers run, cannot hear of it")
		}
		if got := waiting(t, a); !strings.HasPrefix(got, "the daemon on w does not answer") || strings.Contains(got, "\n") {
			t.Errorf("the command waits for: %s", got)
		}

		within(t, 20*time.Second, "the wait ends", func() bool { return waiting(t, a) == "" })
	})
}

func TestJoinDuringTheSwitch(t *testing.T) {
	bubble(t, func(t *testing.T) {
		withTunnels(t)
		a, b := pair(t)
		tunnels.block(b, true)
		must(t, encrypt(t, a, true))
		pass(5 * time.Second)

		home := newNATHost(t, "home", 1)
		o := home.guessing(a.token(t), a)
		wantRefusedJoin(t, home.host, a, o, node.SwitchUnderWay)

		o.DialOut = true
		wantRefusedJoin(t, home.host, a, o, node.SwitchUnderWay)
	})
}

func TestWorkerTakesNoKey(t *testing.T) {
	bubble(t, func(t *testing.T) {
		all := encryptedCluster(t, 2)
		a, b := all[0], all[1]
		w := newWorker(t, "w", a)
		allEncrypt(t, a, b, w)

		stolen := b.View.Self().Tunnel.TunnelKey
		stolen.Generation++
		if _, err := call(t, w, a, "tunnel-key", stolen); !errdefs.IsInvalidArgument(err) {
			t.Errorf("a worker tells another host's key: %v", err)
		}

		record := b.View.Self()
		record.Tunnel = w.View.Self().Tunnel
		for key, value := range map[string]any{node.Key(b.id()): record, keyspace.Encryption: encryption.Settings{}} {
			if err := store.PutJSON(t.Context(), w.LocalStore.Store(), nil, map[string]any{key: value}); !errdefs.IsPermissionDenied(err) {
				t.Errorf("a worker writes %s: %v", key, err)
			}
		}

		w.local.SetSelf(func(n *Node) { n.Tunnel.TunnelKey = stolen })
		eventually(t, "a copied key in a worker's record counts for nothing", func() bool {
			return fmt.Sprint(slices.Collect(maps.Keys(a.Encryption.Keys().Public))) == fmt.Sprint([]NodeID{b.id()})
		})
	})
}

func TestWorkerTellsOnlySoManyKeys(t *testing.T) {
	bubble(t, func(t *testing.T) {
		all := encryptedCluster(t, 2)
		a, b := all[0], all[1]
		w := newWorker(t, "w", a)
		allEncrypt(t, a, b, w)

		taken := func(from *host) (n int) {
			for range 100 {
				if _, err := call(t, from, a, "tunnel-key", from.View.Self().Tunnel.TunnelKey); err == nil {
					n++
				}
			}
			return n
		}

		pass(time.Minute)
		if worker, other := taken(w), taken(b); worker != 10 || other != 10 {
			t.Errorf("of 100 keys each, %d and %d are taken", worker, other)
		}
		if pass(25 * time.Second); taken(w) != 2 {
			t.Error("not one key in ten seconds")
		}
	})
}

func TestFailedInitLeavesNoEncryption(t *testing.T) {
	bubble(t, func(t *testing.T) {
		withTunnels(t)
		a := newHost(t, "a")

		slowFailure := func(context.Context) error { <-time.After(3 * time.Second); return errdefs.ErrUnavailable }
		if err := a.Membership.Init(t.Context(), InitOptions{Advertise: a.addr, Encrypt: new(true), Prepare: slowFailure}); err == nil {
			t.Fatal("init succeeds without a tunnel")
		}

		a.init(t)
		if pass(3 * time.Second); a.Encryption.Phase(t.Context()) != encryption.Off {
			t.Error("the next init is encrypted, unasked")
		}
	})
}

func TestExternalHostEncryptsFromItsStart(t *testing.T) {
	bubble(t, func(t *testing.T) {
		withTunnels(t)
		a, b, r := externalPair(t)
		must(t, encrypt(t, a, true))
		allEncrypt(t, a, b)

		c := externalHost(t, "c", r)
		if c.openOnly(t); !c.Encryption.Keys().Encrypted { // the daemon sets its networks up before Start
			t.Error("a host that comes in through the store would send in clear")
		}

		c.reopen(t)
		allEncrypt(t, a, b, c)
	})
}

func TestEncryptionNamesAnUnwritableState(t *testing.T) {
	bubble(t, func(t *testing.T) {
		withTunnels(t)
		all := managers(t, 2)
		file := all[1].local.Dir().StateFile()
		must(t, os.Remove(file))
		must(t, os.Mkdir(file, 0o700))

		must(t, encrypt(t, all[0], true))
		pass(5 * time.Second)
		if got := waiting(t, all[0]); !strings.Contains(got, "b cannot set up its tunnel: save") {
			t.Error(got)
		}

		must(t, os.Remove(file))
		allEncrypt(t, all...)
	})
}
