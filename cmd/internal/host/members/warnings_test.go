package members_test

import (
	"net/netip"
	"regexp"
	"strings"
	"testing"

	"github.com/minictl/minictl/cluster/store/memstore"
	"github.com/minictl/minictl/cmd/internal/host"
	"github.com/minictl/minictl/cmd/internal/host/hosttest"
	"github.com/minictl/minictl/cmd/internal/host/network/catalog"
	"github.com/minictl/minictl/cmd/internal/host/state"
)

func TestJoinTellsOfOverlaps(t *testing.T) {
	var routes []netip.Prefix
	h := hosttest.New(t, memstore.New(), "a")
	h.Reconfigure(t, func(cfg *host.Config) {
		cfg.Routes = func() ([]netip.Prefix, error) { return routes, nil }
		cfg.Addresses = func() (map[string][]netip.Prefix, error) { return map[string][]netip.Prefix{}, nil }
	})
	for _, name := range []string{"ov", catalog.IngressName} {
		n := &catalog.Network{ID: state.NewID(), Name: name, Driver: "overlay", Scope: catalog.ScopeGlobal, Ingress: name == catalog.IngressName}
		if err := h.Networks.Global.Create(t.Context(), n); err != nil {
			t.Fatal(err)
		}
	}

	for route, want := range map[string]string{
		"192.168.1.0/24": `^$`,
		"10.0.0.0/8":     `^$`,
		"10.0.0.128/25":  `^network ov \(10.0.0.0/24\) overlaps 10.0.0.128/25, .* another --subnet.$`,
		"10.0.1.0/24":    `^network ingress \(10.0.1.0/24\) overlaps 10.0.1.0/24, .* minictl network rm ingress$`,
		"240.0.0.0/4":    `^$`, // routers discard it
		"240.0.16.0/24":  `^hosts forward .* 240.0.0.0/8, which overlaps 240.0.16.0/24 .*$`,
	} {
		routes = []netip.Prefix{netip.MustParsePrefix(route)}
		if got := strings.Join(h.Members.Joined(t.Context()).Warnings, "\n"); !regexp.MustCompile(want).MatchString(got) {
			t.Errorf("with a route to %s: %q", route, got)
		}
	}
}
