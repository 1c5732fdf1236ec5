package transport

import (
	"crypto/tls"
	"errors"
	"net/netip"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/minictl/minictl/cluster/data/machine"
	"github.com/minictl/minictl/cluster/data/node"
)

// say sends a hello of any shape from one host to another, and returns the answer.
func say(t *testing.T, l *lan, from, to *Transport, p Protocol, said any) (a answer) {
	t.Helper()
	conn, err := l.Wire(from.Addr().Addr()).Dial(t.Context(), netip.Addr{}, to.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()

	tc := tls.Client(conn, from.clientConfig(to.id(), p))
	if err := errors.Join(writeFrame(tc, said), readFrame(tc, &a)); err != nil {
		t.Fatal(err)
	}
	return a
}

func TestOtherReleaseIsRefusedAtBothEnds(t *testing.T) {
	withPair(t, func(t *testing.T, l *lan, a, b *Transport) {
		b.cfg.Release--
		a.cfg.Refused = func(_ string, why Refusal) { t.Errorf("taken for a refusal of the host: %+v", why) }

		for _, p := range []Protocol{Shared, Gossip, Raft, RPC, Rejoin, Renew, Link} {
			heard := make(chan int, 2)
			a.cfg.Spoke = func(_ string, release int) { heard <- release }
			b.cfg.Spoke = a.cfg.Spoke

			if _, err := a.Dial(t.Context(), b.id(), p); !errors.Is(err, ErrOtherRelease) {
				t.Fatalf("%s: %v", p, err)
			}
			if server, client := <-heard, <-heard; server != node.Protocol || client != node.Protocol-1 {
				t.Errorf("%s: the server has heard %d, and the client %d", p, server, client)
			}
		}
	})
}

// The first releases send no number, and do not know Shared.
func TestReleaseWithoutANumber(t *testing.T) {
	withPair(t, func(t *testing.T, l *lan, a, b *Transport) {
		heard := make(chan int, 1)
		a.cfg.Spoke = func(_ string, release int) { heard <- release }

		got := say(t, l, b, a, RPC, map[string]any{"cluster": "c", "epoch": "0.z"})
		if !strings.Contains(got.Refused, "minictl daemon switch") || got.Copy || got.Removed || got.LeftOut {
			t.Errorf("answer %+v", got)
		}
		if got.Fence == nil || got.Fence.Epoch != "0.z" {
			t.Errorf("a member gets the fence %+v", got.Fence)
		}
		if release := <-heard; release != 0 {
			t.Errorf("heard %d", release)
		}

		b.cfg.Release = 0
		if _, err := a.Dial(t.Context(), b.id(), "minictl-unknown/1"); err == nil || len(heard) != 1 {
			t.Errorf("after an unknown protocol, %d releases are heard: %v", len(heard), err)
		}
	})
}

func TestInquiryBetweenReleasesDecidesNothing(t *testing.T) {
	withPair(t, func(t *testing.T, l *lan, a, b *Transport) {
		b.cfg.Release--
		b.cfg.Spoke = func(string, int) { t.Error("the inquirer is taken for the member") }

		reply, err := Inquire(t.Context(), a.cfg, b.id(), b.Addr(), machine.Inquiry{Purpose: machine.Ask})
		if err != nil || reply.Ruling != machine.Unsure {
			t.Errorf("%+v, %v", reply, err)
		}
	})
}

func TestProbeOfOtherReleaseFindsNoDaemon(t *testing.T) {
	withPair(t, func(t *testing.T, l *lan, a, b *Transport) {
		wire := l.Wire(a.Addr().Addr())
		if err := Probe(t.Context(), wire, netip.Addr{}, b.Addr().String(), time.Second, time.Second); err != nil {
			t.Errorf("a probe of this release: %v", err)
		}

		conn, err := wire.Dial(t.Context(), netip.Addr{}, b.Addr().String())
		if err != nil {
			t.Fatal(err)
		}
		defer conn.Close()

		conn.SetDeadline(time.Now().Add(5 * time.Second)) // what 0.4.0 sends, and its longest wait
		conn.Write([]byte("probe"))
		if _, err := conn.Read(make([]byte, 1)); !os.IsTimeout(err) {
			t.Errorf("a probe of 0.4.0: %v", err)
		}
	})
}
