package cluster

import (
	"bytes"
	"context"
	"crypto/aes"
	"crypto/cipher"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"math"
	"net"
	"net/netip"
	"strings"
	"sync/atomic"
	"testing"
	"time"
	"unicode"

	"github.com/hashicorp/go-msgpack/v2/codec"

	"github.com/minictl/minictl/cluster/data/node"
	"github.com/minictl/minictl/cluster/network/gossip"
	"github.com/minictl/minictl/cluster/network/liveness"
	"github.com/minictl/minictl/cluster/network/transport"
	"github.com/minictl/minictl/cluster/store"
)

// These tests have a worker say what is not so: in refusals, and in gossip.

// TestStaleWorkerDoesNotBlockRecovery: the worker was off while the last manager joined, and so refuses it.
func TestStaleWorkerDoesNotBlockRecovery(t *testing.T) {
	bubble(t, func(t *testing.T) {
		a := managers(t, 1)[0]
		w, b := newWorker(t, "w", a), newHost(t, "b")
		w.close(t)
		b.join(t, a)
		pass(5 * time.Second)

		a.close(t)
		w.open(t)
		pass(time.Minute)

		if _, err := b.Recovery.Recoverable(t.Context()); err != nil || b.View.Status().Refused != "" {
			t.Errorf("recover: %v; status: %q", err, b.View.Status().Refused)
		}
	})
}

// rude refuses everybody, with a text that clears the screen.
type rude struct{ transport.Peers }

func (rude) Authorize(context.Context, string, netip.AddrPort) error {
	return errors.New("go\x1b[2J\u009b\r\naway")
}

func TestRefusalsArePlainText(t *testing.T) {
	bubble(t, func(t *testing.T) {
		a := managers(t, 1)[0]
		w := newWorker(t, "w", a)
		tr, err := transport.Listen(t.Context(), transport.Config{
			Addr: freeAddr(), Credentials: w.Peers.Credentials(), Fence: w.local.State().Fence(), Peers: rude{}, Network: w.cfg.Network,
			Log: slog.New(slog.DiscardHandler),
		})
		if err != nil {
			t.Fatal(err)
		}
		defer tr.Close()

		_, err = a.Peers.Session().Transport.DialAddr(t.Context(), string(w.id()), tr.Addr().String(), transport.RPC)
		if err == nil || !strings.Contains(err.Error(), "away") || strings.ContainsFunc(err.Error(), unicode.IsControl) {
			t.Errorf("%q", err)
		}
	})
}

// rumor has the fields of memberlist's alive and dead messages.
type rumor struct {
	Incarnation     uint32
	Node, From      string
	Addr, Meta, Vsn []byte
	Port            uint16
}

// The types of those messages.
const (
	rumorAlive = 4
	rumorDead  = 5
)

// spread sends a gossip packet from h. A node that it calls alive is at h's address.
func (h *host) spread(t *testing.T, to *host, kind byte, r rumor) {
	t.Helper()
	st := h.local.State()
	r.From, r.Addr, r.Port = r.Node, h.addr.Addr().AsSlice(), h.addr.Port()
	r.Meta, _ = json.Marshal(gossip.Meta{Cluster: st.Cluster, Epoch: st.Epoch})
	if r.Vsn == nil {
		r.Vsn = []byte{1, 5, 2, 0, 0, 0}
	}

	message := bytes.NewBuffer([]byte{kind})
	codec.NewEncoder(message, &codec.MsgpackHandle{}).MustEncode(r)

	block, _ := aes.NewCipher(st.Keys[0])
	gcm, _ := cipher.NewGCM(block)
	label, nonce := fmt.Appendf(nil, "%s/%s/%d", st.Cluster, st.Epoch, node.Protocol), make([]byte, gcm.NonceSize())
	head := bytes.Join([][]byte{{244, byte(len(label))}, label, {1}, nonce}, nil)
	packet := gcm.Seal(head, nonce, message.Bytes(), label)
	if _, err := h.Peers.Session().Transport.Packets().WriteTo(packet, net.UDPAddrFromAddrPort(to.addr)); err != nil {
		t.Fatal(err)
	}
	pass(time.Millisecond)
}

// usurp tells each host that the others have left, and are back at h's address, in a way that they cannot refute.
func (h *host) usurp(t *testing.T, hosts []*host) {
	t.Helper()
	for _, to := range hosts {
		for _, of := range hosts {
			if of != to {
				h.spread(t, to, rumorDead, rumor{Incarnation: math.MaxUint32, Node: string(of.id())})
				h.spread(t, to, rumorAlive, rumor{Incarnation: math.MaxUint32, Node: string(of.id())})
			}
		}
	}
}

// A member that refutes its death stays up and keeps its connections: new ones from everybody would make a busy host miss more probes.
func TestRefutedDeathCostsNoConnection(t *testing.T) {
	bubble(t, func(t *testing.T) {
		a := managers(t, 1)[0]
		v, w := newWorker(t, "v", a), newWorker(t, "w", a)
		open, err := a.Peers.Session().Transport.Dial(t.Context(), string(v.id()), transport.RPC)
		if err != nil {
			t.Fatal(err)
		}
		defer open.Close()

		w.spread(t, a, rumorDead, rumor{Incarnation: 100, Node: string(v.id())})
		holds(t, 8*time.Second, "v is alive", func() bool { return a.Peers.Alive(v.id()) })

		if _, err := open.Write([]byte("G")); err != nil {
			t.Errorf("its connection: %v", err)
		}

		unplug(v, true, a, w)
		w.spread(t, a, rumorDead, rumor{Incarnation: 200, Node: string(v.id())})
		within(t, 200*time.Millisecond, "a rumor that is true is believed", func() bool { return !a.Peers.Alive(v.id()) })
	})
}

// meteredWire counts all connections that a host opens.
type meteredWire struct {
	transport.Network
	dials *atomic.Int32
}

func (w meteredWire) Dial(ctx context.Context, from netip.Addr, to string) (net.Conn, error) {
	w.dials.Add(1)
	return w.Network.Dial(ctx, from, to)
}

// The kept connection shows that a rumor is false, so not even the member's port is probed.
func TestRumorIsCheckedWithoutDialling(t *testing.T) {
	bubble(t, func(t *testing.T) {
		var dials atomic.Int32
		a := newHost(t, "a", func(c *Config) { c.Network = meteredWire{c.Network, &dials} })
		a.init(t)
		v, w := newWorker(t, "v", a), newWorker(t, "w", a)
		pass(time.Minute)

		dials.Store(0)
		w.spread(t, a, rumorDead, rumor{Incarnation: math.MaxUint32, Node: string(v.id())})
		holds(t, 2*liveness.BusyLimit, "v is up", func() bool { return a.Peers.StateOf(v.id()) == Up })

		if n := dials.Load(); n > 0 {
			t.Errorf("a has opened %d connections", n)
		}
	})
}

func TestGossipDoesNotPartManagers(t *testing.T) {
	bubble(t, func(t *testing.T) {
		all := managers(t, 3)
		a, b, w := all[0], all[1], newWorker(t, "w", all[0])
		open, err := a.Peers.Session().Transport.Dial(t.Context(), string(b.id()), transport.RPC)
		if err != nil {
			t.Fatal(err)
		}
		defer open.Close()

		for round := range 20 {
			w.usurp(t, all)
			if at, _ := a.Peers.Session().Gossip.Address(string(b.id())); round == 0 && at != w.addr {
				t.Fatalf("the rumor has not arrived: b is at %v", at)
			}

			if _, err := call(t, a, b, "members", struct{}{}); err != nil {
				t.Fatalf("round %d: a calls b: %v", round, err)
			}
			if _, err := open.Write([]byte("G")); round == 1 && err != nil {
				t.Fatalf("a has closed its connection to b: %v", err)
			}

			for _, h := range all {
				ctx, cancel := context.WithTimeout(t.Context(), time.Second)
				_, err := h.LocalStore.Store().Txn(ctx, store.Txn{Then: []store.Op{{Key: fmt.Sprint("network/", h.cfg.Name, round), Value: []byte("{}")}}})
				cancel()
				if err != nil {
					t.Fatalf("round %d: write on %s: %v", round, h.cfg.Name, err)
				}
			}
			pass(200 * time.Millisecond)
		}

		if err := a.Membership.Remove(t.Context(), "w", true); err != nil {
			t.Error(err)
		}
	})
}

// TestIrrefutableRumor: hosts that answer are up again soon and stay so, and a real failure is still noticed.
func TestIrrefutableRumor(t *testing.T) {
	bubble(t, func(t *testing.T) {
		all := managers(t, 3)
		w := newWorker(t, "w", all[0])
		w.usurp(t, all)
		pass(20 * time.Second)

		for second := range 180 {
			for _, h := range all {
				if got := h.alive(); got != "a b c w" {
					t.Fatalf("after %d s more, %s sees %q", second, h.cfg.Name, got)
				}
			}
			pass(time.Second)
		}

		unplug(all[2], true, all[0], all[1], w)
		within(t, 10*time.Second, "c is down", func() bool { return all[0].alive() == "a b w" })
	})
}

func TestGossipListsOnlyMembers(t *testing.T) {
	bubble(t, func(t *testing.T) {
		a := managers(t, 1)[0]
		w := newWorker(t, "w", a)

		w.spread(t, a, rumorAlive, rumor{Incarnation: 1, Node: "invented"})
		if a.Peers.Alive("invented") {
			t.Error("a lists an invented node")
		}

		w.spread(t, a, rumorAlive, rumor{Incarnation: math.MaxUint32, Node: string(w.id()), Vsn: []byte{9, 9, 9, 0, 0, 0}})
		if _, err := a.Peers.Session().Gossip.Join(t.Context(), []gossip.Peer{{ID: string(w.id()), Addr: w.addr}}); err != nil {
			t.Errorf("after a rumor of another version: %v", err)
		}
	})
}
