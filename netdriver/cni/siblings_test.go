package cni

import (
	"slices"
	"strings"
	"testing"

	"github.com/containerd/errdefs"

	"github.com/minictl/minictl/netdriver/netdrivertest"
	"github.com/minictl/minictl/netdriver/nl"
)

// TestShared: only the reference plugins are trusted with two endpoints of a container, and only under different names.
func TestShared(t *testing.T) {
	for _, c := range []struct{ a, b, want string }{
		{`"name": "a", "type": "bridge"`, `"name": "b", "type": "bridge"`, ""},
		{`"name": "a", "type": "calico"`, `"name": "b", "type": "flannel"`, ""},
		{`"name": "a", "type": "bridge"`, `"name": "a", "type": "ptp"`, "configuration a"},
		{`"name": "a", "type": "weave-net"`, `"name": "b", "type": "weave-net"`, "plugin weave-net"},
		{`"name": "a", "type": "ptp", "ipam": {"type": "x"}`, `"name": "b", "type": "bridge", "ipam": {"type": "x"}`, "plugin x"},
	} {
		read := func(fields string) conf {
			out, err := parse(map[string]string{optionConfig: `{"cniVersion": "1.0.0", ` + fields + `}`})
			if err != nil {
				t.Fatal(err)
			}
			return out
		}
		if got := read(c.a).shared(read(c.b)); got != c.want {
			t.Errorf("%s beside %s: %q, want %q", c.a, c.b, got, c.want)
		}
	}
}

// TestShortID: an endpoint that a release made under 12 digits stays, counts as a sibling, and is deleted under those digits.
func TestShortID(t *testing.T) {
	h := newHost(t)
	n, s := h.fakeNetwork(t, "1.0.0", ""), h.sandbox(t, "0123456789ab")
	old, next := testEndpoint(2, "eth0"), testEndpoint(3, "eth1")
	h.join(t, n, old, s)
	h.calls(t)

	s.ID += strings.Repeat("c", 52)
	h.join(t, n, old, s)
	if _, err := h.Join(t.Context(), n, next, s); !errdefs.IsConflict(err) {
		t.Errorf("a second endpoint: %v", err)
	}

	n.Options[optionMultiAttach] = "true"
	h.join(t, n, next, s)
	h.leave(t, n, next)
	h.calls(t)

	h.join(t, n, testEndpoint(4, "eth2"), s)
	h.leave(t, n, old)
	calls := h.calls(t)
	if commands(calls) != "ADD DEL" || !slices.Contains(calls[0].Env, "CNI_CONTAINERID="+s.ID) || !slices.Contains(calls[1].Env, "CNI_CONTAINERID=0123456789ab") {
		t.Errorf("called %v", calls)
	}
}

// TestOthersRoutes: a plugin can add its default routes beside another network's, which work meanwhile and stay, even if it then fails.
func TestOthersRoutes(t *testing.T) {
	for _, end := range []string{"true", "false"} {
		t.Run(end, func(t *testing.T) {
			h := newHost(t)
			n, s := h.fakeNetwork(t, "1.0.0", `, "inside": "ip route get 192.0.2.1; echo 0 >/proc/sys/net/ipv6/conf/eth1/disable_ipv6; ip link set eth1 up; `+
				`ip route add default via 10.9.0.1 dev eth1 onlink; ip route add default via fe80::9 dev eth1; `+end+`"`), h.sandbox(t, "box")
			netdrivertest.MustRun(t, s.Path, "ip link add eth0 up type veth peer name other")
			if err := nl.Enter(s.Path, func() error { return nl.SetSysctl("net/ipv6/conf/eth0/disable_ipv6", "0") }); err != nil {
				t.Fatal(err)
			}
			netdrivertest.MustRun(t, s.Path, "ip route add default via 10.8.0.1 dev eth0 onlink")
			netdrivertest.MustRun(t, s.Path, "ip route add default via fe80::8 dev eth0")
			routes := func() string {
				return netdrivertest.MustRun(t, s.Path, "ip route show default") + netdrivertest.MustRun(t, s.Path, "ip -6 route show default")
			}

			was := routes()
			at, err := h.Join(t.Context(), n, testEndpoint(2, "eth1"), s)
			if (err == nil) != (end == "true") || err == nil && (at.Decided.Gateway.String() != "10.9.0.1" || at.Decided.Gateway6.String() != "fe80::9") {
				t.Errorf("%+v, %v", at.Decided, err)
			}
			if got := routes(); got != was {
				t.Errorf("routes\n%s, were\n%s", got, was)
			}
		})
	}
}
