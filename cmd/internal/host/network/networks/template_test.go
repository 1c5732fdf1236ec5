package networks_test

import (
	"net/netip"
	"strings"
	"sync"
	"testing"

	"github.com/moby/moby/api/types/network"

	"github.com/minictl/minictl/cluster/store/memstore"
	"github.com/minictl/minictl/cmd/internal/host"
	"github.com/minictl/minictl/cmd/internal/host/hosttest"
	"github.com/minictl/minictl/netdriver"
)

// macvlan is a fake driver that does not change the kernel.
type macvlan struct{ hosttest.Overlay }

func (macvlan) Type() string { return netdriver.TypeMacvlan }

func TestPerHostNetwork(t *testing.T) {
	ctx, st := t.Context(), memstore.New()
	here, there := hosttest.New(t, st, "host1"), hosttest.New(t, st, "host2")
	for _, h := range []*hosttest.Host{here, there} {
		h.Reconfigure(t, func(c *host.Config) { c.Drivers = append(c.Drivers, macvlan{}) })
	}

	var loop sync.WaitGroup
	t.Cleanup(loop.Wait)
	loop.Go(func() { there.Networks.PerHost.RemoveOrphans(ctx) })

	want := func(err error, text string) {
		t.Helper()
		if (err == nil) != (text == "") || err != nil && !strings.Contains(err.Error(), text) {
			t.Fatalf("got the error %v, want %q", err, text)
		}
	}
	create := func(h *hosttest.Host, req network.CreateRequest) error {
		_, err := h.Networks.NetworkCreate(ctx, req)
		return err
	}

	lan := network.CreateRequest{Name: "lan", Driver: "macvlan", Scope: "swarm", ConfigFrom: &network.ConfigReference{Network: "wiring"}}
	want(create(here, lan), "")
	want(create(there, lan), "already exists")
	want(create(there, network.CreateRequest{Name: "lan", Driver: "overlay"}), "already exists")

	template, err := there.Catalog.Find(ctx, "lan")
	want(err, "")
	_, err = there.Networks.PerHost.Instance(ctx, template)
	want(err, `configuration network "wiring" does not exist on this host`)

	subnet := netip.MustParsePrefix("192.0.2.0/24")
	want(create(there, network.CreateRequest{
		Name: "wiring", ConfigOnly: true, Options: map[string]string{"parent": "eth7"},
		IPAM: &network.IPAM{Config: []network.IPAMConfig{{Subnet: subnet}}},
	}), "")

	for range 2 { // as for two containers that start together
		n, err := there.Networks.PerHost.Instance(ctx, template)
		want(err, "")
		if n.ID != template.ID || n.Subnets[0].Prefix != subnet || n.Options["parent"] != "eth7" || n.Internal {
			t.Errorf("the instance is %+v", n)
		}
	}
	want(there.Networks.NetworkRemove(ctx, "wiring"), "in use by network lan")

	want(here.Networks.NetworkRemove(ctx, "lan"), "")
	hosttest.Eventually(t, "the instance is gone", func() bool { return there.Catalog.LocalByID(template.ID) == nil })
	want(there.Networks.NetworkRemove(ctx, "wiring"), "")
}
