package hostlink

import (
	"net/netip"
	"testing"

	"github.com/minictl/minictl/netdriver/netdrivertest"
	"github.com/minictl/minictl/netdriver/nl"
)

func (l *lab) tryUpdate(numbers ...int) (isDone bool) {
	var networks []Network
	for _, n := range numbers {
		networks = append(networks, *l.network(n))
	}
	l.host.Do(l.t, func() error {
		isDone = l.link.TryUpdate(l.t.Context(), networks)
		return nil
	})
	return isDone
}

func TestTryUpdateEqualsSet(t *testing.T) {
	t.Parallel()
	const conflicting = 8
	l := newLab(t)
	listing := func() string {
		return netdrivertest.MustRun(t, l.host.Path, "ip route") + netdrivertest.MustRun(t, l.host.Path, "ip -6 route show dev mini_host") +
			netdrivertest.MustRun(t, l.host.Path, "nft -s list ruleset")
	}
	wantQuick := func(what string) {
		t.Helper()
		if !l.tryUpdate(1, conflicting) {
			t.Fatalf("%s needs Set", what)
		}
		updated := listing()
		if l.set(1, conflicting); listing() != updated {
			t.Errorf("after %s:\n%s\nSet leaves:\n%s", what, updated, listing())
		}
	}

	l.container(2, nil, 1)
	if l.tryUpdate(1, conflicting) {
		t.Error("an update without a first Set")
	}
	l.set(1, conflicting)

	l.serve(l.container(3, nil, 1), netip.Addr{}, 80)
	l.container(4, nil, conflicting)
	wantQuick("a start")
	l.wantSeenAs("the host", l.host.Path, addresses(1, 3), 80, addresses(1, 1))
	l.network(1).Endpoints = l.network(1).Endpoints[1:]
	wantQuick("an exit")

	if l.tryUpdate(1) {
		t.Error("an update has removed a network")
	}
	netdrivertest.MustRun(t, l.host.Path, "ip link delete mini_host")
	l.container(5, nil, 1)
	if l.tryUpdate(1, conflicting) {
		t.Error("an update has succeeded without the device")
	}
	l.set(1, conflicting)
	l.container(6, nil, conflicting, 1)
	if l.tryUpdate(1, conflicting) {
		t.Error("an update has added an endpoint that needs the veth")
	}
}

func TestOnlyOwnRouteChangesAreExpected(t *testing.T) {
	t.Parallel()
	l := newLab(t)
	l.container(2, nil, 1)
	l.set(1)

	to := func(last int) nl.Route {
		return nl.Route{Index: l.link.written.device, To: single(addresses(1, last)[0])}
	}
	for _, c := range []struct {
		what       string
		route      nl.Route
		gone, want bool
	}{
		{"a container's route is added", to(2), false, true},
		{"a container's route is removed", to(2), true, false},
		{"a former container's route is removed", to(3), true, true},
		{"a route to no container is added", to(3), false, false},
		{"the gateway's address is removed", to(1), true, false},
		{"another device gets a container's route", nl.Route{Index: 1, To: to(2).To}, false, false},
	} {
		if got := l.link.expects(c.route, c.gone); got != c.want {
			t.Errorf("%s: expected is %v", c.what, got)
		}
	}
}
