package cluster

import (
	"context"
	"net"
	"net/netip"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/containerd/errdefs"

	"github.com/minictl/minictl/cluster/feature/encryption"
	"github.com/minictl/minictl/cluster/feature/readmit"
	"github.com/minictl/minictl/cluster/network/transport"
	"github.com/minictl/minictl/cluster/store"
)

// restoredElsewhere restores a backup at a new address, and accepts some hosts.
func restoredElsewhere(t *testing.T, b Backup, accepted ...string) *host {
	t.Helper()
	pass(15 * time.Second) // until the others have missed the original
	h := newHost(t, b.Self.Name)
	must(t, h.Recovery.Restore(t.Context(), b, InitOptions{Advertise: h.addr}))
	for _, name := range accepted {
		must(t, h.Recovery.Accept(t.Context(), name))
	}
	pass(time.Second)
	return h
}

func rotateAuthority(t *testing.T, hosts ...*host) {
	t.Helper()
	must(t, hosts[0].Trust.RotateAuthority(t.Context()))
	pass(20 * time.Second)
	settled(t, hosts[0])
}

func wantError(t *testing.T, err error, words string) {
	t.Helper()
	if err == nil || !strings.Contains(err.Error(), words) {
		t.Fatalf("want an error with %q: %v", words, err)
	}
}

// TestRestoreAfterRotations replaces every key after the backup, and the restored cluster's authority as well or not.
func TestRestoreAfterRotations(t *testing.T) {
	for name, again := range map[string]bool{"the backup's authority": false, "a third authority": true} {
		t.Run(name, func(t *testing.T) {
			bubble(t, func(t *testing.T) {
				all := encryptedCluster(t, 2)
				a, b, w := all[0], all[1], newWorker(t, "w", all[0])
				gone := newWorker(t, "gone", a)
				allEncrypt(t, a, b, w, gone)
				giveSecret(t, a, "own", "password")
				backup := backedUp(t, a)

				must(t, a.Membership.Remove(t.Context(), "gone", true))
				rotateAuthority(t, a)
				must(t, a.Encryption.Update(t.Context(), encryption.Change{RotateKeys: true}))
				allEncrypt(t, a, b, w)
				a.close(t)

				a = restoredElsewhere(t, backup, "b", "w")
				if again {
					rotateAuthority(t, a)
				}
				wantError(t, gone.Recovery.Rejoin(t.Context(), ""), "minictl cluster accept gone")
				gone.close(t)
				must(t, a.Membership.Remove(t.Context(), "gone", true))

				pass(time.Minute) // b has a later authority than a, and must not hand it over
				if ca, _ := a.Trust.Authority(t.Context()); !ca.Equal(a.Peers.Credentials().CA) {
					t.Fatal("the restored manager has a certificate of the other partition")
				}

				must(t, w.Recovery.Rejoin(t.Context(), ""))
				must(t, b.Recovery.Rejoin(t.Context(), ""))
				agree(t, a, b, w)
				allEncrypt(t, a, b, w)
				hasSecret(t, w, "own", "password", true)

				rotateAuthority(t, a) // the generations are in step again
				w.close(t)
				w.open(t)
				agree(t, a, b, w)
				converse(t, a, b, w)
			})
		})
	}
}

// TestDemotedHostCapturesNoWorker restores the backup of a manager that the worker knows to be none any more.
func TestDemotedHostCapturesNoWorker(t *testing.T) {
	bubble(t, func(t *testing.T) {
		all := managers(t, 2)
		a, b, w := all[0], all[1], newWorker(t, "w", all[0])
		backup, epoch := backedUp(t, b), a.View.Epoch()
		_, err := a.Roles.Set(t.Context(), b.id(), Worker)
		must(t, err)
		rotateAuthority(t, a)
		a.close(t)
		b.close(t)

		b = restoredElsewhere(t, backup, "w")
		pass(time.Minute)
		wantError(t, w.Recovery.Rejoin(t.Context(), ""), "minictl cluster rejoin --token")
		if w.View.Epoch() != epoch {
			t.Fatal("the worker has followed")
		}

		wantError(t, w.Recovery.RejoinWithToken(t.Context(), b.token(t), b.addr.String()), "--role worker")
		must(t, w.Recovery.RejoinWithToken(t.Context(), b.workerToken(t), b.addr.String()))
		agree(t, b, w)
	})
}

// TestReturnOfLaterHosts brings back hosts that joined after the backup.
func TestReturnOfLaterHosts(t *testing.T) {
	bubble(t, func(t *testing.T) {
		a, stranger := managers(t, 1)[0], newHost(t, "stranger")
		stranger.init(t)
		backup := backedUp(t, a)
		m, w, old := newHost(t, "m"), newWorker(t, "w", a), a.workerToken(t)
		m.join(t, a)
		put(t, a, "network/later", `{"Name":"later"}`)
		rotateAuthority(t, a)
		converse(t, a, m, w)
		id, epoch := w.id(), w.View.Epoch()
		a.close(t)

		a = restoredElsewhere(t, backup)
		at := a.addr.String()
		wantError(t, w.Recovery.RejoinWithToken(t.Context(), old, at), "not valid any more")
		wantError(t, w.Recovery.RejoinWithToken(t.Context(), "nonsense", at), "not a join token")
		wantError(t, w.Recovery.RejoinWithToken(t.Context(), stranger.workerToken(t), stranger.addr.String()), "of another cluster")
		wantError(t, newHost(t, "new").Recovery.RejoinWithToken(t.Context(), a.workerToken(t), at), "minictl cluster join")

		twin := newWorker(t, "w", a)
		wantError(t, w.Recovery.RejoinWithToken(t.Context(), a.workerToken(t), at), "a node named w is in the cluster already")
		must(t, twin.Membership.Leave(t.Context(), false))

		p, err := w.Recovery.Preview(t.Context(), a.workerToken(t), at, readmit.Work{})
		if err != nil || !p.Worker || p.Manager != "a" || w.View.Epoch() != epoch || !w.Peers.Listening() || stranger.roles() != "stranger:manager" {
			t.Fatalf("after the refusals and a preview: %+v, %v, epoch %s", p, err, w.View.Epoch())
		}

		must(t, w.Recovery.RejoinWithToken(t.Context(), a.workerToken(t), at))
		must(t, m.Recovery.RejoinWithToken(t.Context(), a.token(t), at))
		agree(t, a, m, w)
		eventually(t, "their endpoints are known", func() bool { return len(a.Endpoints.Records("n")) == 2 })

		if got := a.roles(); got != "a:manager m:manager w:worker" || w.id() != id || onDisk(t, w, managersOnly(t, a)) != nil {
			t.Errorf("members %s; the worker was %s and is %s", got, id, w.id())
		}
		if left, err := m.Partitions.UnmergedNetworks(t.Context()); err != nil || len(left) != 1 {
			t.Errorf("the manager brings %v, %v", left, err)
		}
		wantError(t, m.Recovery.RejoinWithToken(t.Context(), a.token(t), at), "manager of this very partition")
	})
}

// TestEncryptedWorkerWaitsForTheSwitch restores a backup from before the cluster was encrypted.
func TestEncryptedWorkerWaitsForTheSwitch(t *testing.T) {
	bubble(t, func(t *testing.T) {
		withTunnels(t)
		a := managers(t, 1)[0]
		w := newWorker(t, "w", a)
		backup := backedUp(t, a)
		must(t, encrypt(t, a, true))
		allEncrypt(t, a, w)
		late := newWorker(t, "late", a)
		allEncrypt(t, a, w, late)
		a.close(t)

		a = restoredElsewhere(t, backup, "w")
		rejoin := func() error { return w.Recovery.Rejoin(t.Context(), "") }
		comeBack := func() error { return late.Recovery.RejoinWithToken(t.Context(), a.workerToken(t), a.addr.String()) }
		wantError(t, rejoin(), "cluster update --encrypt")
		wantError(t, comeBack(), "cluster update --encrypt")
		if phase := a.Encryption.Phase(t.Context()); phase != encryption.Off {
			t.Fatalf("by the workers' word the cluster is %s", phase)
		}

		must(t, encrypt(t, a, true))
		must(t, rejoin())
		must(t, comeBack())
		allEncrypt(t, a, w, late)
	})
}

// TestFindRightAfterARestore runs while the worker still takes its manager to be up.
func TestFindRightAfterARestore(t *testing.T) {
	bubble(t, func(t *testing.T) {
		a := newEncrypted(t, "a")
		w := newHostAt(t, "w", newHome(), 10).dialOut(t, Worker, a)
		backup := backedUp(t, a)
		must(t, a.Membership.Leave(t.Context(), true))

		must(t, a.Recovery.Restore(t.Context(), backup, InitOptions{Advertise: netip.AddrPortFrom(a.addr.Addr(), a.addr.Port()+10)}))
		must(t, a.Recovery.Accept(t.Context(), "w"))
		must(t, w.Recovery.Find(t.Context(), "a", a.View.Self().Addr.String()))
		if others := w.View.Status().OtherEpochs; len(others) != 1 {
			t.Fatalf("after find, other epochs: %v", others)
		}
		must(t, w.Recovery.Rejoin(t.Context(), ""))
		agree(t, a, w)
	})
}

// TestRejoinInAnotherRole swaps two hosts' roles after the backup. Neither can carry its services over.
func TestRejoinInAnotherRole(t *testing.T) {
	bubble(t, func(t *testing.T) {
		all := managers(t, 2)
		a, demoted, promoted := all[0], all[1], newWorker(t, "w", all[0])
		backup := backedUp(t, a)
		for h, role := range map[*host]Role{promoted: Manager, demoted: Worker} {
			_, err := a.Roles.Set(t.Context(), h.id(), role)
			must(t, err)
		}

		var noted atomic.Bool
		promoted.close(t)
		promoted.cfg.BeforeRejoin = func(context.Context, store.Store, NodeID, string) error { noted.Store(true); return nil }
		promoted.open(t)
		agree(t, a, demoted, promoted)
		a.close(t)

		a = restoredElsewhere(t, backup, "b", "w")
		if p, err := demoted.Recovery.Preview(t.Context(), "", "", readmit.Work{}); err != nil || p.Worker || p.Merges {
			t.Errorf("the worker that returns as a manager is told %+v, %v", p, err)
		}

		must(t, promoted.Recovery.Rejoin(t.Context(), ""))
		if agree(t, a, promoted); !noted.Load() {
			t.Error("the manager that returns as a worker has not noted what it ran")
		}
	})
}

// TestRejoinCorrectsTheRecord changes a worker after the backup.
func TestRejoinCorrectsTheRecord(t *testing.T) {
	bubble(t, func(t *testing.T) {
		a := managers(t, 1)[0]
		w := newWorker(t, "w", a)
		backup := backedUp(t, a)
		w.Announcer.SetLabels([]string{"disk=ssd"})
		pass(time.Second)
		a.close(t)

		a = restoredElsewhere(t, backup, "w")
		must(t, w.Recovery.Rejoin(t.Context(), ""))
		eventually(t, "the manager has the label", func() bool { return recordOf(a, w).Labels["disk"] == "ssd" })
	})
}

func TestAdvertise(t *testing.T) {
	bubble(t, func(t *testing.T) {
		a := newEncrypted(t, "a")
		w, home := newWorker(t, "w", a), newHostAt(t, "home", newHome(), 10).dialOut(t, Worker, a)
		advertise := func(h *host, at netip.AddrPort) error {
			return h.Membership.Advertise(t.Context(), InitOptions{Advertise: at})
		}

		busy := newHost(t, "busy")
		wantError(t, advertise(busy, busy.addr), "in no cluster")
		wantError(t, advertise(home, home.addr), "only dials out")
		wantError(t, advertise(a, w.addr), "the address of w")
		wantError(t, advertise(a, netip.MustParseAddrPort("[2001:db8::1]:7946")), "different IP families")

		busy.init(t)
		if err := advertise(a, busy.addr); !errdefs.IsFailedPrecondition(err) || a.View.Self().Addr != a.addr || !a.Peers.Listening() {
			t.Fatalf("a port in use: %v; at %s", err, a.View.Self().Addr)
		}

		a.addr = netip.AddrPortFrom(a.addr.Addr(), a.addr.Port()+10)
		must(t, advertise(a, a.addr))
		must(t, home.Recovery.Find(t.Context(), "a", a.addr.String()))
		agree(t, a, w, home)
		eventually(t, "the records follow", func() bool { return recordOf(w, a).Addr == a.addr && recordOf(home, a).Addr == a.addr })
		talk(t, a, w, home)
	})
}

// cuttingWire closes the next connections to an address as soon as they are open.
type cuttingWire struct {
	transport.Network
	to   string
	cuts *atomic.Int32
}

func (w cuttingWire) Dial(ctx context.Context, from netip.Addr, to string) (net.Conn, error) {
	conn, err := w.Network.Dial(ctx, from, to)
	if err == nil && to == w.to && w.cuts.Add(-1) >= 0 {
		conn.Close()
	}
	return conn, err
}

func TestFindOutlastsTheClosingOfOldConnections(t *testing.T) {
	bubble(t, func(t *testing.T) {
		a := newEncrypted(t, "a")
		moved := netip.AddrPortFrom(a.addr.Addr(), a.addr.Port()+10)
		var cuts atomic.Int32
		cuts.Store(2)
		home := newHostAt(t, "home", newHome(), 10)
		home.cfg.Network = cuttingWire{home.cfg.Network, moved.String(), &cuts}
		home.reopen(t)
		home.dialOut(t, Worker, a)

		a.addr = moved
		must(t, a.Membership.Advertise(t.Context(), InitOptions{Advertise: moved}))
		pass(time.Second)
		must(t, home.Recovery.Find(t.Context(), "a", moved.String()))
		agree(t, a, home)
	})
}
