package discovery_test

import (
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	mobycontainer "github.com/moby/moby/api/types/container"

	"github.com/minictl/minictl/cluster/store/memstore"
	"github.com/minictl/minictl/cmd/internal/host/hosttest"
	"github.com/minictl/minictl/cmd/internal/host/network/catalog"
	"github.com/minictl/minictl/cmd/internal/host/state"
	"github.com/minictl/minictl/netdriver"
	"github.com/minictl/minictl/runtime/container"
)

// TestBuildHosts: a builder hears addresses, since host-gateway means something on this host only.
func TestBuildHosts(t *testing.T) {
	h := hosttest.New(t, memstore.New(), "a")
	gateway := netip.MustParseAddr("172.17.0.1")
	if err := h.Catalog.Keep(&catalog.Network{ID: "n", Name: "bridge", Subnets: []netdriver.Subnet{{Gateway: gateway}}}); err != nil {
		t.Fatal(err)
	}
	asked := []string{"db:10.0.0.9", "me:host-gateway"}
	if got, err := h.Names.BuildHosts(asked); err != nil || !slices.Equal(got, []string{"db:10.0.0.9", "me:" + gateway.String()}) {
		t.Errorf("%q, %v", got, err)
	}

	h.Live.Containers.HostGateway = []netip.Addr{netip.MustParseAddr("192.0.2.1")}
	if got, err := h.Names.BuildHosts(asked); err != nil || !slices.Equal(got, []string{"db:10.0.0.9", "me:192.0.2.1"}) {
		t.Errorf("with --host-gateway-ip: %q, %v", got, err)
	}
}

func TestEtcFiles(t *testing.T) {
	h := hosttest.New(t, memstore.New(), "host")
	s := &container.Spec{
		ID: strings.Repeat("ab", 32), Name: "web", NetworkOrder: []string{"ov"},
		Config:     &mobycontainer.Config{Hostname: "web", Domainname: "lan"},
		HostConfig: &mobycontainer.HostConfig{NetworkMode: "ov", ExtraHosts: []string{"db:10.1.1.1"}},
	}
	if err := os.MkdirAll(h.Containers.Dir(s.ID), 0o755); err != nil {
		t.Fatal(err)
	}

	ep := state.Endpoint{Key: "ov", Address: hosttest.Subnet(t, "10.0.0.0/24")[0].Prefix}
	if err := h.Names.WriteFiles(s, []state.Endpoint{ep, {Address: ep.Address}}); err != nil {
		t.Fatal(err)
	}

	hosts, err := os.ReadFile(filepath.Join(h.Containers.Dir(s.ID), "hosts"))
	if err != nil || !strings.Contains(string(hosts), "10.1.1.1\tdb\n10.0.0.0\tweb.lan web\n") || strings.Count(string(hosts), "web.lan") != 1 {
		t.Errorf("hosts: %v\n%s", err, hosts)
	}

	resolv, err := os.ReadFile(filepath.Join(h.Containers.Dir(s.ID), "resolv.conf"))
	if err != nil || !strings.Contains(string(resolv), "nameserver 127.0.0.11\n") {
		t.Errorf("resolv.conf: %v\n%s", err, resolv)
	}

	s.HostConfig.ExtraHosts = []string{"bad"}
	if err := h.Names.WriteFiles(s, nil); err == nil {
		t.Error("a bad --add-host was taken")
	}
}
