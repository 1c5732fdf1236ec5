package records

import (
	"errors"
	"fmt"
	"net/netip"
	"strings"
	"testing"
	"time"

	"github.com/containerd/errdefs"

	"github.com/minictl/minictl/cluster/data/kinds"
	"github.com/minictl/minictl/cluster/data/node"
	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/edge/dnsprovider"
	"github.com/minictl/minictl/cmd/internal/edge/supervisor"
	"github.com/minictl/minictl/cmd/internal/services/object"
)

func TestRecordsFollowADeadHost(t *testing.T) {
	simulate(t, func(t *testing.T, w *world) {
		w.setUp()
		w.wantRecords(shop, "1 2 3")

		w.setState(2, node.Down)
		w.wantAfter(downGrace-time.Second, "1 2 3")
		w.wantAfter(3*time.Second, "1 3")

		w.setState(2, node.Up)
		w.wantAfter(recoveryTime-time.Second, "1 3")
		w.wantAfter(3*time.Second, "1 2 3")
	})
}

func TestNewLeaderKeepsWhatItsPredecessorKnew(t *testing.T) {
	simulate(t, func(t *testing.T, w *world) {
		w.setUp()
		w.setState(2, node.Down)
		w.wantAfter(time.Minute, "1 3")

		w.setState(2, node.Up)
		w.setState(1, node.Down)
		w.newLeader()
		w.wantAfter(downGrace-time.Second, "1 3")
		w.wantAfter(3*time.Second, "3")
		w.wantAfter(recoveryTime, "2 3")
	})
}

func TestStallsAndRestartsChangeNothing(t *testing.T) {
	simulate(t, func(t *testing.T, w *world) {
		w.setUp()
		before := w.writeCount()
		for i := range 20 {
			w.setState(1+i%2, node.Down)
			w.pass(10 * time.Second)
			w.setState(1+i%2, node.Up)
			w.pass(2 * time.Second)
			if i%5 == 0 {
				w.newLeader()
			}
		}
		w.setState(3, node.DaemonDown)
		w.pass(doubtGrace - 5*time.Second)
		w.setState(3, node.Up)
		w.pass(5 * time.Minute)
		if n := w.writeCount() - before; n != 0 {
			t.Errorf("%d changes", n)
		}

		w.setState(3, node.DaemonDown)
		w.wantAfter(doubtGrace+2*time.Second, "1 2")
	})
}

func TestIdleClusterCostsLittle(t *testing.T) {
	simulate(t, func(t *testing.T, w *world) {
		w.setUp()
		w.pass(time.Minute)
		_, before, _ := w.store.Range(t.Context(), keyHosts, store.ReadLocal)
		w.change(func() { w.reads = 0 })

		w.pass(10 * time.Minute)
		_, after, _ := w.store.Range(t.Context(), keyHosts, store.ReadLocal)
		w.change(func() {
			if after != before || w.reads > 10 {
				t.Errorf("%d writes to the store, and %d reads at the provider", after-before, w.reads)
			}
		})
	})
}

func TestLastAddressStays(t *testing.T) {
	simulate(t, func(t *testing.T, w *world) {
		w.setUp()
		w.setState(1, node.Down)
		w.setState(2, node.Down)
		w.wantAfter(time.Minute, "3")

		w.change(func() { w.hosts[2].proxy = supervisor.State{Wanted: true, Error: "nginx has port 80"} })
		w.wantAfter(5*time.Minute, "3")

		// A host that has just returned is better than none.
		w.setState(1, node.Up)
		w.wantAfter(3*time.Second, "1")
	})
}

func TestNamesThatPointElsewhere(t *testing.T) {
	simulate(t, func(t *testing.T, w *world) {
		w.setRecords("old.a.test", "99", time.Hour)
		w.setRecords("mail.a.test", "2", time.Hour)
		w.setRecords(shop, "1 2 99", time.Hour)
		w.change(func() {
			w.zone["cdn.a.test"] = dnsprovider.Addresses{Alias: "cdn.example"}
			w.zone["www.a.test"] = dnsprovider.Addresses{Alias: shop}
		})
		w.setUp()
		w.route(shop, "old.a.test", "cdn.a.test", "www.a.test", "other.test")
		w.pass(time.Minute)
		w.wantTrouble("old.a.test", "it points to 203.0.113.99")
		w.wantTrouble("cdn.a.test", "it points to cdn.example")
		w.wantTrouble(shop, "it also points to 203.0.113.99")
		w.wantTrouble("www.a.test", "")
		if n := w.writeCount(); n != 0 {
			t.Errorf("%d changes", n)
		}

		w.setState(2, node.Down)
		w.wantAfter(time.Minute, "1 99")
		w.wantRecords("mail.a.test", "2")
		w.setState(1, node.Down)
		w.wantAfter(time.Minute, "1 99")
		w.setState(1, node.Up)
		w.setState(2, node.Up)
		w.newLeader()
		w.wantAfter(2*time.Minute, "1 2 99")

		w.setRecords("old.a.test", "", 0)
		w.pass(rereadInterval + time.Second)
		w.wantRecords("old.a.test", "1 2 3")
	})
}

func TestHostsThatVisitorsCannotReach(t *testing.T) {
	private := netip.MustParseAddrPort("10.0.0.3:7946")
	for name, c := range map[string]struct {
		change func(w *world, h *fakeHost)
		want   string
	}{
		"behind a router":       {func(_ *world, h *fakeHost) { h.DialOut = true }, "1 2"},
		"a witness":             {func(_ *world, h *fakeHost) { h.Witness = true }, "1 2"},
		"a private address":     {func(_ *world, h *fakeHost) { h.Addr = private }, "1 2"},
		"a provider's firewall": {func(_ *world, h *fakeHost) { h.closed = addrs("3") }, "1 2"},
		"its own firewall":      {func(_ *world, h *fakeHost) { h.proxy.Blocked = map[uint16]string{443: "ufw"} }, "1 2"},
		"opted out":             {func(w *world, _ *fakeHost) { w.label(3, api.LabelEdge, "false") }, "1 2"},
		"evacuated":             {func(w *world, _ *fakeHost) { w.label(3, api.LabelEvacuated, "true") }, "1 2"},
		"labelled none":         {func(w *world, _ *fakeHost) { w.label(3, api.LabelPublicAddress, "none") }, "1 2"},
		"IPv6":                  {func(_ *world, h *fakeHost) { h.outbound = addrs("30 2001:db8::3") }, "1 2 3 2001:db8::3"},
		"a private network": {func(_ *world, h *fakeHost) {
			h.Addr = private
			h.outbound = addrs("30 fd00::3")
		}, "1 2 30"},
		"a cloud's NAT, with IPv6": {func(_ *world, h *fakeHost) {
			h.Addr = private
			h.outbound = addrs("10.0.0.3 2001:db8::3")
		}, "1 2"},
		"broken IPv6": {func(_ *world, h *fakeHost) {
			h.outbound = addrs("2001:db8::3")
			h.closed = h.outbound
		}, "1 2 3"},
		"a label": {func(w *world, h *fakeHost) {
			h.DialOut = true
			h.closed = addrs("33")
			w.label(3, api.LabelPublicAddress, "203.0.113.33")
		}, "1 2 33"},
		"a firewall that admits only a CDN": {func(w *world, h *fakeHost) {
			h.closed = addrs("3")
			w.zone[shop] = dnsprovider.Addresses{Addrs: h.closed}
		}, "1 2 3"},
	} {
		t.Run(name, func(t *testing.T) {
			simulate(t, func(t *testing.T, w *world) {
				w.change(func() { c.change(w, w.hosts[2]) })
				w.setUp()
				w.wantRecords(shop, c.want)
				w.wantAfter(5*time.Minute, c.want)
			})
		})
	}
}

func TestPrivateAddressesNeedANameServerOfOnesOwn(t *testing.T) {
	for provider, want := range map[api.DNSProvider]string{api.DNSProviderRFC2136: "10.0.0.1 10.0.0.2 10.0.0.3", api.DNSProviderGandi: ""} {
		simulate(t, func(t *testing.T, w *world) {
			for i, h := range w.hosts {
				w.change(func() { h.Addr = netip.MustParseAddrPort(fmt.Sprintf("10.0.0.%d:7946", i+1)) })
			}
			w.domain.Provider = provider
			if provider == api.DNSProviderRFC2136 {
				w.domain.Server = "ns1"
			}
			w.setUp()
			w.wantRecords(shop, want)
			if want == "" {
				w.wantTrouble(shop, "no host has an address")
			}
		})
	}
}

func TestAddressThatStopsWorkingLeaves(t *testing.T) {
	simulate(t, func(t *testing.T, w *world) {
		w.setUp()
		w.change(func() { w.hosts[1].closed = addrs("2") })
		w.wantAfter(doubtGrace-time.Second, "1 2 3")
		w.wantAfter(2*probeInterval, "1 3")
		w.newLeader()
		w.wantAfter(5*time.Second, "1 3")

		w.change(func() { w.hosts[1].closed = nil })
		w.wantAfter(2*probeInterval, "1 2 3")
	})
}

func TestRemovedHostAndItsAddressAreForgotten(t *testing.T) {
	simulate(t, func(t *testing.T, w *world) {
		w.setUp()
		w.stop()
		w.change(func() { w.hosts = w.hosts[:2] })
		w.newLeader()
		w.wantAfter(3*time.Second, "1 2")

		// The address now belongs to another server.
		w.pass(5 * time.Minute)
		w.setRecords(shop, "3", time.Minute)
		w.wantAfter(5*time.Minute, "3")
	})
}

func TestOnlyCreatedNamesGoWithTheirRoutes(t *testing.T) {
	simulate(t, func(t *testing.T, w *world) {
		w.setRecords("a.test", "1", time.Hour)
		w.setUp()
		w.route(shop, "a.test", "*.apps.a.test")
		w.pass(time.Minute)

		w.route("*.apps.a.test")
		w.wantAfter(removalDelay-time.Second, "1 2 3")
		w.wantAfter(5*time.Second, "")
		w.setState(2, node.Down)
		w.pass(time.Minute)
		w.wantRecords("a.test", "1 2 3")
		w.wantRecords("*.apps.a.test", "1 3")
	})
}

func TestNewNameIsPendingUntilTheNameServersHaveIt(t *testing.T) {
	simulate(t, func(t *testing.T, w *world) {
		w.setUp()
		const name = "new.a.test"
		w.route(shop, name)
		for _, want := range []bool{true, true, false} {
			if got := IsPending(t.Context(), w.store, name); got != want {
				t.Errorf("pending: %t, want %t", got, want)
			}
			w.pass(nameServerLag - time.Millisecond)
		}
	})
}

func TestProviderFailure(t *testing.T) {
	simulate(t, func(t *testing.T, w *world) {
		w.change(func() { w.failure = errors.New("HTTP 429") })
		w.setUp()
		w.wantTrouble(shop, "HTTP 429")
		if IsPending(t.Context(), w.store, shop) {
			t.Error("a deploy would wait for the provider")
		}

		w.pass(10 * time.Minute)
		w.change(func() {
			if w.reads > 16 {
				t.Errorf("%d attempts in ten minutes", w.reads)
			}
			w.failure = nil
			w.ignores = true
		})
		w.pass(rereadInterval)
		w.wantTrouble(shop, "does not have them")

		w.change(func() { w.ignores = false })
		w.wantAfter(rereadInterval+nameServerLag, "1 2 3")
		w.wantTrouble(shop, "")
	})
}

func TestNothingIsWrittenWithoutQuorum(t *testing.T) {
	simulate(t, func(t *testing.T, w *world) {
		w.setUp()
		w.change(func() { w.hasQuorum = false })
		w.setState(2, node.Down)
		w.setState(3, node.Down)
		w.label(1, api.LabelPublicAddress, "203.0.113.11") // a change for which the leader need not judge a host
		w.wantAfter(10*time.Minute, "1 2 3")
	})
}

// restore replaces the store's content by what a backup has, and the hosts by others.
func (w *world) restore() {
	w.stop()
	pairs, _, err := w.store.Range(w.t.Context(), "", store.ReadLocal)
	w.must(err)
	for _, pair := range pairs {
		if strings.HasPrefix(pair.Key, "dns") && Kinds().Of(pair.Key).Backup == kinds.Omitted {
			_, err := w.store.Txn(w.t.Context(), store.Txn{Then: []store.Op{{Key: pair.Key, Delete: true}}})
			w.must(err)
		}
	}
	w.addHost()
	w.change(func() { w.hosts = w.hosts[3:] })
	w.newLeader()
}

func TestRestoredClusterWaitsToBeTold(t *testing.T) {
	simulate(t, func(t *testing.T, w *world) {
		w.setUp()
		w.restore()
		w.wantAfter(time.Hour, "1 2 3")
		w.wantTrouble(shop, api.DNSTakeOverCommand)

		w.must(w.backend.DNSUpdate(t.Context(), api.DNSUpdate{TakeOver: true}))
		w.wantAfter(3*time.Second, "4")
	})
}

func TestRehearsalWritesNothing(t *testing.T) {
	simulate(t, func(t *testing.T, w *world) {
		w.setUp()
		put(w, object.KeySettings, object.Settings{Rehearsal: true})
		w.setState(2, node.Down)
		w.wantAfter(time.Hour, "1 2 3")
		if err := w.backend.DNSUpdate(t.Context(), api.DNSUpdate{TakeOver: true}); !errdefs.IsFailedPrecondition(err) {
			t.Errorf("a rehearsal takes over: %v", err)
		}
	})
}

func TestRemovedDomainKeepsItsRecordsAndLeavesNoKey(t *testing.T) {
	simulate(t, func(t *testing.T, w *world) {
		w.setUp()
		w.must(w.backend.DNSUpdate(t.Context(), api.DNSUpdate{Remove: []string{"a.test"}}))
		w.setState(2, node.Down)
		w.wantAfter(time.Hour, "1 2 3")
		if left, _, _ := w.store.Range(t.Context(), "dns", store.ReadLocal); len(left) > 0 {
			t.Errorf("%s is left", left[0].Key)
		}
	})
}

func TestLimitsOfHostsInAName(t *testing.T) {
	for provider, want := range map[api.DNSProvider][]string{
		api.DNSProviderCloudflare: {"1 2 3 4 5 6 7 9", "2 3 4 5 6 7 8 9"},
		api.DNSProviderDuckDNS:    {"9", "9"},
	} {
		simulate(t, func(t *testing.T, w *world) {
			for range 6 {
				w.addHost()
			}
			w.setRecords(shop, "9", time.Minute)
			w.domain.Provider = provider
			w.setUp()
			w.wantRecords(shop, want[0])

			w.setState(1, node.Down)
			w.wantAfter(time.Minute, want[1])
			w.setState(1, node.Up)
			w.wantAfter(5*time.Minute, want[1])
			w.setState(9, node.Down)
			w.wantAfter(time.Minute, strings.Join([]string{"1", "2", "3", "4", "5", "6", "7", "8"}[:len(addrs(want[1]))], " "))
		})
	}
}

func (w *world) withdraw(host string) (took time.Duration, warnings string) {
	w.t.Helper()
	began := time.Now()
	result, err := w.backend.DNSWithdraw(w.t.Context(), host)
	w.must(err)
	return time.Since(began), strings.Join(result.Warnings, "\n")
}

func TestWithdrawalWaitsForTheCaches(t *testing.T) {
	simulate(t, func(t *testing.T, w *world) {
		w.domain.Provider = api.DNSProviderGandi // whose wait is longer than withdrawalLasts
		w.setUp()
		took, warnings := w.withdraw("host2")
		w.wantRecords(shop, "1 3")
		if least := nameServerLag + w.domain.CacheTime(); took < least || took > least+3*time.Second || warnings != "" {
			t.Errorf("it took %s, want %s; warnings: %q", took, least, warnings)
		}

		// The command has been killed.
		w.wantAfter(withdrawalLasts-renewInterval, "1 3")
		w.wantAfter(renewInterval+2*time.Second, "1 2 3")

		w.withdraw("host2")
		w.must(w.backend.DNSEndWithdrawal(t.Context(), "host2"))
		w.wantAfter(2*time.Second, "1 2 3")
	})
}

func TestWithdrawalSaysWhatItCannotPrevent(t *testing.T) {
	simulate(t, func(t *testing.T, w *world) {
		w.setRecords(shop, "1 2 3", time.Hour)
		w.setUp()
		if _, warnings := w.withdraw("host1"); !strings.Contains(warnings, "longer TTL") {
			t.Errorf("after a long TTL: %q", warnings)
		}

		w.withdraw("host2")
		if _, warnings := w.withdraw("host3"); !strings.Contains(warnings, "no other host") {
			t.Errorf("for the last host: %q", warnings)
		}
		w.wantRecords(shop, "3")

		w.change(func() { w.failure = errors.New("HTTP 500") })
		w.pass(withdrawalLasts + time.Minute)
		if _, err := w.backend.DNSWithdraw(t.Context(), "host3"); err == nil || !strings.Contains(err.Error(), "HTTP 500") {
			t.Errorf("while the provider fails: %v", err)
		}
	})
}

func TestWithdrawalWaitsForTheNamesThatItCanLeave(t *testing.T) {
	simulate(t, func(t *testing.T, w *world) {
		w.setRecords("old.a.test", "2 99", time.Minute)
		w.setUp()
		w.route(shop, "old.a.test")
		w.pass(time.Minute)
		if took, warnings := w.withdraw("host2"); took < w.domain.CacheTime() || !strings.Contains(warnings, "no other host") {
			t.Errorf("it took %s, and warns %q", took, warnings)
		}
	})
}

func TestHostWithoutPeersDoesNotCountAsReached(t *testing.T) {
	simulate(t, func(t *testing.T, w *world) {
		w.change(func() {
			w.hosts = w.hosts[:2]
			w.hosts[0].closed = addrs("1 2001:db8::1") // to all but a CDN
			w.hosts[0].outbound = addrs("2001:db8::1")
		})
		w.setRecords(shop, "1 2", time.Minute)
		w.setUp()

		w.setState(2, node.Down)
		w.wantAfter(time.Minute, "1")
		w.setState(2, node.Up)
		w.wantAfter(5*time.Minute, "1 2")
	})
}

func TestNewNameIsProxiedIfAllOthersAre(t *testing.T) {
	for _, isProxied := range []bool{false, true} {
		simulate(t, func(t *testing.T, w *world) {
			w.change(func() { w.zone[shop] = dnsprovider.Addresses{Addrs: addrs("1"), Proxied: isProxied} })
			w.setUp()
			w.route(shop, "new.a.test")
			w.pass(time.Minute)
			w.change(func() {
				if got := w.zone["new.a.test"]; got.Proxied != isProxied || len(got.Addrs) != 3 {
					t.Errorf("beside a name with Proxied=%t, the new name is %+v", isProxied, got)
				}
			})
		})
	}
}

func TestDeepNameIsProxiedOnlyByTheUser(t *testing.T) {
	const deep = "pr-12.preview.a.test"
	direct := dnsprovider.Addresses{Addrs: addrs("1")}
	proxied := dnsprovider.Addresses{Addrs: addrs("1"), Proxied: true}
	under := func(wildcard string, found dnsprovider.Addresses) dnsprovider.Addresses {
		found.Inherited = true
		found.Wildcard = wildcard
		return found
	}

	for name, c := range map[string]struct {
		shop, found dnsprovider.Addresses
		isRefused   bool
	}{
		"beside a direct name":           {shop: direct},
		"beside proxied names":           {shop: proxied, isRefused: true},
		"under the zone's wildcard":      {shop: proxied, found: under("*.a.test", proxied), isRefused: true},
		"under its own proxied wildcard": {shop: proxied, found: under("*.preview.a.test", proxied)},
		"under its own direct wildcard":  {shop: proxied, found: under("*.preview.a.test", direct)},
		"with a proxied record":          {shop: proxied, found: proxied},
		"with a direct record":           {shop: proxied, found: direct},
	} {
		t.Run(name, func(t *testing.T) {
			simulate(t, func(t *testing.T, w *world) {
				w.change(func() { w.zone[shop], w.zone[deep] = c.shop, c.found })
				w.setUp()
				w.route(shop, deep, "a.test", "*.a.test")
				w.pass(10 * time.Second)

				w.wantRecords("a.test", "1 2 3")
				w.wantRecords("*.a.test", "1 2 3")
				if status := w.status(); status.IsPending(deep) || status.Changing {
					t.Errorf("a deploy would wait for %+v", status)
				}
				if c.isRefused {
					w.wantTrouble(deep, "add an A record")
					w.wantRecords(deep, api.JoinAddresses(c.found.Addrs))
					return
				}
				w.wantTrouble(deep, "")
				w.wantRecords(deep, "1 2 3")
				w.change(func() {
					if got := w.zone[deep]; got.Proxied != c.found.Proxied {
						t.Errorf("the name has become %+v", got)
					}
				})
			})
		})
	}
}

func TestHalfMadeChangeIsPublished(t *testing.T) {
	for _, hasNewLeader := range []bool{false, true} {
		simulate(t, func(t *testing.T, w *world) {
			w.setUp()
			w.change(func() { w.publishFailure = errors.New("the refresh has failed") })
			w.setState(3, node.Down)
			w.wantAfter(30*time.Second, "1 2")
			w.wantTrouble(shop, "the refresh has failed")

			if hasNewLeader {
				w.stop()
			}
			w.change(func() { w.publishFailure = nil })
			if hasNewLeader {
				w.newLeader()
			}
			w.pass(time.Minute)
			w.wantTrouble(shop, "")
			w.change(func() {
				if w.isUnpublished {
					t.Errorf("the name servers keep the dead host; with a new leader: %t", hasNewLeader)
				}
			})
		})
	}
}

func TestDeSECIsReadRarely(t *testing.T) {
	simulate(t, func(t *testing.T, w *world) {
		w.domain.Provider = api.DNSProviderDeSEC
		w.setUp()
		w.change(func() { w.reads = 0 })
		w.pass(20 * time.Minute)
		w.change(func() {
			if w.reads != 1 {
				t.Errorf("%d reads in 20 minutes", w.reads)
			}
		})

		w.setState(3, node.Down)
		w.wantAfter(time.Minute, "1 2")
	})
}
