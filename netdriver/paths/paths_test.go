package paths

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/netip"
	"slices"
	"testing"
	"time"

	"github.com/minictl/minictl/netdriver/wireguard"
	"github.com/minictl/minictl/testing/seeds"
)

// played returns the history of pings a second apart: a digit is an answer after as many milliseconds, and a dot is none.
func played(pings string, now time.Time) *history {
	h := &history{}
	for i, p := range pings {
		sent := now.Add(time.Duration(i-len(pings)) * interval)
		if h.send(uint16(i), sent); p != '.' {
			h.answer(uint16(i), sent.Add(time.Duration(p-'0')*time.Millisecond))
		}
	}

	return h
}

func TestChoose(t *testing.T) {
	now := time.Now()
	for _, c := range []struct {
		what    string
		current lane
		pings   [3]string
		want    lane
	}{
		{"nothing is known", 1, [3]string{}, 1},
		{"the first answer counts", 0, [3]string{".", ".", "1"}, 2},
		{"two losses are no outage", 0, [3]string{"1..", "111", "111"}, 0},
		{"three are", 0, [3]string{"1...", "11", "11"}, 1},
		{"the relay has died", 1, [3]string{"...", "1...", "111"}, 2},
		{"a better lane must prove itself", 1, [3]string{".11", "111", ""}, 1},
		{"it has", 2, [3]string{".111", "111", "111"}, 0},
		{"a worse one never wins", 1, [3]string{"...", "1.1", "111"}, 1},
		{"the relay is none any more", 3, [3]string{}, 0},
	} {
		if got := choose(c.current, []lane{0, 1, 2}, func(l lane) *history { return played(c.pings[l], now) }, now); got != c.want {
			t.Errorf("%s: lane %d, want %d", c.what, got, c.want)
		}
	}
}

func TestFigures(t *testing.T) {
	now := time.Now()
	for pings, want := range map[string]string{
		"":          "0s 0",
		"192":       "2ms 0",
		"5.55":      "5ms 0.25",
		"555.":      "5ms 0.25",
		"..55":      "5ms 0", // the handshake
		"11.....55": "5ms 0", // an outage
		"11...":     "0s 1",
	} {
		if roundTrip, loss := played(pings, now).figures(now); fmt.Sprint(roundTrip, loss) != want {
			t.Errorf("%q: %v %v, want %s", pings, roundTrip, loss, want)
		}
	}

	h := played("55", now)
	if h.send(9, now); !h.works(now) || len(h.settled(now)) != 2 {
		t.Error("a ping that is under way counts as lost")
	}
	if h.answer(9, now.Add(overdue)); len(h.settled(now)) != 2 {
		t.Error("an overdue answer counts")
	}
}

// peerFor is WireGuard's routing: the peer whose allowed prefixes match best.
func peerFor(d wireguard.Spec, a netip.Addr) (id string) {
	bits := -1
	for _, p := range d.Peers {
		for _, prefix := range p.Allowed {
			if prefix.Contains(a) && prefix.Bits() > bits {
				id, bits = p.ID, prefix.Bits()
			}
		}
	}

	return id
}

// carry follows a packet through the hosts' devices, and returns the hosts that take it.
func carry(devices map[string]wireguard.Spec, at string, from, to netip.Addr) (way []string) {
	for range 3 {
		next := peerFor(devices[at], to)
		if next == "" || peerFor(devices[next], from) != at {
			break
		}

		at, way = next, append(way, next)
		if !devices[at].Forward || slices.ContainsFunc(devices[at].Addresses, func(p netip.Prefix) bool { return p.Addr() == to }) {
			break
		}
	}

	return way
}

// In any cluster every lane leads to every host, and no host but a relay can send in another's name.
func TestLanes(t *testing.T) {
	random := rand.New(rand.NewPCG(seeds.First(t), 2))
	for range 50 {
		var (
			hosts  []Host
			relays []string
		)
		for i := range 2 + random.IntN(6) {
			hosts = append(hosts, Host{ID: fmt.Sprint("h", i), Number: 1 + random.Uint32N(1<<24-2), Key: wireguard.Key{1: byte(i + 1)}.Public()})
			if random.IntN(2) == 0 {
				relays = append(relays, hosts[i].ID)
			}
		}

		specs, devices := map[string]Spec{}, map[string]wireguard.Spec{}
		for i, h := range hosts {
			specs[h.ID] = Spec{PrivateKey: wireguard.Key{1: byte(i + 1)}, Self: h, Peers: hosts, Relays: relays}.distinct()
			devices[h.ID] = specs[h.ID].device()
		}

		for _, a := range hosts {
			for _, b := range specs[a.ID].Peers {
				for _, l := range specs[a.ID].lanesTo(b.ID) {
					want := slices.DeleteFunc([]string{specs[a.ID].relayOf(l), b.ID}, func(id string) bool { return id == "" })
					there := carry(devices, a.ID, l.address(a.Number), l.address(b.Number))
					back := carry(devices, b.ID, l.address(b.Number), l.address(a.Number))
					if !slices.Equal(there, want) || len(back) != len(want) || back[len(back)-1] != a.ID {
						t.Fatalf("relays %v, lane %d from %s to %s: by %v and back by %v", relays, l, a.ID, b.ID, there, back)
					}

					for _, victim := range specs[a.ID].Peers {
						for _, forged := range Addresses(victim.Number) {
							if way := carry(devices, a.ID, forged, l.address(b.Number)); len(way) > 0 && !slices.Contains(relays, a.ID) {
								t.Fatalf("relays %v: %s sends as %s, and %v take it", relays, a.ID, victim.ID, way)
							}
						}
					}
				}
			}
		}
	}
}

// lostDevice has lost its namespace, and cannot be made again.
type lostDevice struct{ Device }

func (lostDevice) Set(context.Context, wireguard.Spec) (wireguard.Changes, error) {
	return wireguard.Changes{Namespace: true}, errors.New("the port is taken")
}

func TestNoPathWithoutADevice(t *testing.T) {
	p := New(Config{Device: lostDevice{}})
	p.histories[direct.address(2)] = played("111", time.Now())

	_, err := p.Set(t.Context(), Spec{Peers: []Host{{ID: "peer", Number: 2}}})
	if path, known := p.All()["peer"]; err == nil || !known || path.Works {
		t.Errorf("%+v, %v", path, err)
	}
}
