package firewall

import (
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/minictl/minictl/netdriver/netdrivertest"
)

// The lab's client stands in for the metadata service. No test sends a packet to a cloud's address.
func TestMetadata(t *testing.T) {
	l, ctx := newLab(t), t.Context()
	l.addIPv6()
	l.bridge("cni0", "10.244.0.1/24")
	l.endpoint("plugged", "cni0", "10.244.0.2/24", "10.244.0.1")
	l.endpoint("foreign", "cni0", "10.244.0.3/24", "10.244.0.1")
	const service4, service6, dns = "192.0.2.9:80", "[2001:db8::2]:80", "192.0.2.9:53"
	for _, addr := range []string{service4, dns} {
		l.serve("client", "tcp", addr)
		l.serve("client", "udp", addr)
	}
	l.serve("client", "tcp", service6)
	want := func(answer, from, network, addr string) {
		t.Helper()
		l.expect(t, answer, func() string { return l.ask(from, network, addr) })
	}
	want("client saw 2001:db8::1", "c1", "tcp", service6)

	l.fw.SetMetadataAddresses(addrs("192.0.2.9", "2001:db8::2"))
	l.ok(l.fw.Sync(ctx))
	l.ok(l.fw.SetMetadataAccess(ctx, "plugged", MetadataAccess{Sources: addrs("10.244.0.2")}))
	want("refused", "c1", "tcp", service4)
	want("refused", "c1", "udp", service4)
	want("refused", "c1", "tcp", service6)
	want("refused", "plugged", "tcp", service4)
	want("client saw 192.0.2.1", "c1", "tcp", dns)
	want("client saw 192.0.2.1", "c1", "udp", dns)
	want("client saw 192.0.2.1", "host", "tcp", service4)
	want("client saw 10.244.0.3", "foreign", "tcp", service4)

	ages, err := l.fw.RefusedAtMetadata()
	l.ok(err)
	if got := sortedAddrs(slices.Collect(maps.Keys(ages))); !slices.Equal(got, addrs("10.244.0.2", "172.18.0.2", "fd00:a::2")) {
		t.Errorf("refused: %v", got)
	}
	if diff, err := l.fw.Repair(ctx); diff != "" || err != nil {
		t.Errorf("the rules were not recognised: %s, %v", diff, err)
	}

	l.ok(l.fw.SetMetadataAccess(ctx, "c1", MetadataAccess{Sources: addrs("172.18.0.2", "fd00:a::2"), IsAllowed: true}))
	want("client saw 192.0.2.1", "c1", "tcp", service4)
	want("client saw 2001:db8::1", "c1", "tcp", service6)
	want("refused", "c2", "tcp", service4)
	l.ok(l.fw.SetMetadataAccess(ctx, "c1", MetadataAccess{}))
	want("refused", "c1", "tcp", service4)

	// A load balancer's probes may come from such an address.
	l.serve("c1", "tcp", "172.18.0.2:80")
	l.ok(l.fw.SetPorts(ctx, "c1", []Port{port("tcp", "", 8080, "172.18.0.2:80", "br-a")}))
	want("c1 saw 192.0.2.9", "client", "tcp", "192.0.2.1:8080")

	for _, b := range []Bridge{bridgeA, bridgeGW, bridgeInt} {
		l.ok(l.fw.RemoveBridge(ctx, b.Interface))
	}
	want("refused", "plugged", "tcp", service4)
}

// This test only reads the rules.
func TestCloudMetadataAddresses(t *testing.T) {
	netdrivertest.NewNS(t)
	f := newFirewall(t)
	f.SetMetadataAddresses(CloudMetadataAddresses())
	if err := f.SetBridge(t.Context(), bridgeA); err != nil {
		t.Fatal(err)
	}

	got := listing(t)
	for _, want := range []string{"169.254.169.254", "fd00:ec2::254", "ip daddr @metadata4 jump", "ip6 daddr @metadata6 jump"} {
		if !strings.Contains(got, want) {
			t.Errorf("the rules lack %q:\n%s", want, got)
		}
	}
}
