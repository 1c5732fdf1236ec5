package leases

import (
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"strings"
	"testing"

	"pgregory.net/rapid"
)

// asking draws a container of a host that asks, or has asked, for an address; nil if there is none.
func asking(rt *rapid.T, h *host) *fakeContainer {
	var names []string
	for _, b := range h.all() {
		name := b.Spec.Name
		if strings.HasPrefix(name, "s") {
			names = append(names, name)
		}
	}
	if len(names) == 0 {
		return nil
	}
	slices.Sort(names)
	return h.fakeContainer(rapid.SampledFrom(names).Draw(rt, "who asked"))
}

func TestReserveWalk(t *testing.T) {
	walk{length: 150, addresses: 4, arrivals: 6, steps: []string{
		"run", "run", "run", "run", "end", "end", "end", "end", "cut", "cut", "heal", "heal", "heal",
		"reconcile", "reconcile", "reconcile", "reconcile", "silent", "deliver", "restart",
		"connect", "connect", "disconnect", "stop", "start", "service", "service", "service", "service ends",
	}}.check(t)
}

// TestRequestWalk has containers compete for few static addresses, over a worse link.
func TestRequestWalk(t *testing.T) {
	walk{length: 40, addresses: 2, arrivals: 2, steps: []string{
		"connect", "connect", "stop", "end", "start", "disconnect", "run", "cut", "heal", "heal", "reconcile",
		"silent", "deliver", "restart", "connect", "connect", "disconnect", "stop", "start", "service", "service ends",
	}}.check(t)
}

// TestServiceWalk delays services' transactions while containers take and free the same addresses.
func TestServiceWalk(t *testing.T) {
	walk{length: 40, arrivals: 2, steps: []string{"service", "run", "end", "service", "deliver"}}.check(t)
}

// walk cuts hosts off, loses and delays what they send, crashes and restarts them.
type walk struct {
	steps     []string // to draw from
	length    int
	addresses int // that containers ask for
	arrivals  int // the transactions that are answered for every three that are not
}

// check fails if an address is ever given twice, or if at rest the cluster's leases are not what the hosts have.
func (w walk) check(t *testing.T) {
	t.Helper()
	rapid.Check(t, func(rt *rapid.T) {
		ctx := t.Context()
		hosts, ov := newHosts(t, 2)
		fates := rapid.SampledFrom(append(slices.Repeat([]fate{arrives}, w.arrivals), lost, unanswered, delayed))
		for _, h := range hosts {
			h.fake.fate = func() fate { return fates.Draw(rt, "fate") }
		}

		names := func(h *host) []string {
			var out []string
			for _, n := range h.used() {
				out = append(out, n)
			}
			slices.Sort(out)
			return out
		}

		serial := 0
		services := map[string]netip.Addr{} // by ID, while they have one
		deliver := func() {
			for _, h := range hosts {
				for _, x := range h.fake.late {
					_, _ = h.fake.link.Store.Txn(ctx, x)
				}
				h.fake.late = nil
			}
		}

		steps := map[string]func(h *host){
			"run": func(h *host) {
				serial++
				a, err := h.run(ctx, ov, fmt.Sprint("c", serial))
				if n, nerr := h.network(ctx, ov); err == nil && nerr == nil && requestedOn(n, h)[a] {
					rt.Fatalf("%s is given to a container that has not asked for it", a)
				}
			},
			"end": func(h *host) {
				if list := names(h); len(list) > 0 {
					h.end(ctx, ov, rapid.SampledFrom(list).Draw(rt, "name"), rapid.IntRange(0, 4).Draw(rt, "crash") == 0)
				}
			},
			"connect": func(h *host) {
				name, asked := "s"+fmt.Sprint(rapid.IntRange(1, 3).Draw(rt, "asks")), rapid.IntRange(2, 1+w.addresses).Draw(rt, "asked")
				if err := h.connect(ctx, ov, name, netip.AddrFrom4([4]byte{10, 0, 0, byte(asked)})); err != nil {
					rt.Fatal(err)
				}
			},
			"disconnect": func(h *host) {
				if b := asking(rt, h); b != nil {
					h.stop(ctx, ov, b)
					h.disconnect(ctx, b)
				}
			},
			"stop": func(h *host) {
				if b := asking(rt, h); b != nil {
					h.stop(ctx, ov, b)
				}
			},
			"start": func(h *host) {
				if b := asking(rt, h); b != nil {
					h.start(ctx, ov, b)
				}
			},
			"service": func(h *host) {
				id := fmt.Sprint("service", rapid.IntRange(1, 3).Draw(rt, "service"), "-", serial/10)
				got, err := h.serviceTakes(ctx, ov, id, "web")
				if err != nil {
					return
				}
				if had, ok := services[id]; ok && had != got[0].Addr() {
					rt.Fatalf("%s had %s, and is given %s", id, had, got[0])
				}
				services[id] = got[0].Addr()
			},
			"service ends": func(h *host) {
				if len(services) == 0 {
					return
				}
				id := slices.Sorted(maps.Keys(services))[0]
				delete(services, id) // whether or not anybody could decide
				for serial = (serial/10 + 1) * 10; h.FreeServiceAddresses(ctx, serviceGone(id)) != nil && !h.fake.cut; {
				}
			},
			"cut":       func(h *host) { h.fake.sever(rt); h.fake.leader = false },
			"silent":    func(h *host) { h.fake.sever(rt) }, // nobody has noticed yet
			"heal":      func(h *host) { h.fake.cut, h.fake.leader = false, true },
			"reconcile": func(h *host) { _ = h.Reconcile(ctx) },
			"deliver":   func(*host) { deliver() },
			"restart": func(h *host) {
				var err error
				if h.reserve, err = openReserve(h.cfg); err != nil {
					rt.Fatal(err)
				}
			},
		}

		choice := rapid.SampledFrom(w.steps)
		for range w.length {
			steps[choice.Draw(rt, "step")](hosts[rapid.IntRange(0, len(hosts)-1).Draw(rt, "host")])
			all := map[netip.Addr]string{}
			for id, a := range services {
				if other, twice := all[a]; twice {
					rt.Fatalf("%s is given to %s and to %s", a, other, id)
				}
				all[a] = id
			}

			for _, h := range hosts {
				for _, b := range h.all() {
					for _, a := range b.has() {
						if other, twice := all[a]; twice {
							rt.Fatalf("%s is given to %s and to %s on %s", a, other, b.Spec.Name, h.cfg.NodeName)
						}
						all[a] = b.Spec.Name
					}
				}
			}
		}

		deliver()
		for range 2 {
			for _, h := range hosts {
				h.fake.cut, h.fake.fate, h.fake.leader = false, nil, true
				if err := h.Reconcile(ctx); err != nil {
					rt.Fatal(err)
				}
			}
		}

		held, err := hosts[0].readLeasesFromLeader(ctx, ov)
		if err != nil {
			rt.Fatal(err)
		}

		for id, a := range services {
			if !held[a].isVirtualIP() || held[a].Endpoint != id {
				rt.Errorf("%s is %s's, the cluster says %+v", a, id, held[a])
			}
		}

		for _, h := range hosts {
			used := h.used()
			for a, name := range used {
				if held[a].Name != name || held[a].Node != h.cfg.NodeName {
					rt.Errorf("%s is %s's on %s, the cluster says %+v", a, name, h.cfg.NodeName, held[a])
				}
			}

			n, err := h.network(ctx, ov)
			if err != nil {
				rt.Fatal(err)
			}

			requested := requestedOn(n, h)
			for a := range requested {
				if _, ok := held[a]; !ok {
					rt.Errorf("%s: %s is requested and anybody's", h.cfg.NodeName, a)
				}
			}

			list, _ := h.reserve.list(h.cfg.NodeName, ov)
			for a, l := range held {
				_, listed := list[a]
				if l.Node == h.cfg.NodeName && (listed != (l.Endpoint == "") || used[a] == "" && !l.reserved() && !requested[a]) {
					rt.Errorf("%s: %s is %+v, listed %v as %+v", h.cfg.NodeName, a, l, listed, list[a])
				}
			}

			if len(h.conflicts.all()) > 0 {
				rt.Errorf("%s: conflicts %v", h.cfg.NodeName, h.conflicts.all())
			}
		}
	})
}
