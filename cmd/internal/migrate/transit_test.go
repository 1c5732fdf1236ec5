package migrate

import (
	"strings"
	"testing"

	"github.com/minictl/minictl/cmd/internal/host/network/sysctls"
	"github.com/minictl/minictl/netdriver/netdrivertest"
	"github.com/minictl/minictl/netdriver/nl"
)

func TestAnnounceTransit(t *testing.T) {
	netdrivertest.NewNS(t)
	h := newTestHost(t)
	h.Config.ExecRoot = h.Root
	h.check(nl.SetSysctl(nl.Forwarding, "1"))
	h.check(nl.SetSysctl(nl.Forwarding6, "0"))

	h.writeFile("sysctls.json", `{"net/ipv4/ip_forward":"1","net/ipv6/conf/all/forwarding":"0"}`)
	if said := h.run(announceTransit); said != "" {
		t.Errorf("on a host that forwarded before: %s", said)
	}

	h.writeFile("sysctls.json", `{"net/ipv4/ip_forward":"0","net/ipv6/conf/all/forwarding":"0"}`)
	isOnlyOurs, _ := sysctls.Record{ExecRoot: h.Root}.IsForwardingOnlyOurs(nl.Forwarding) // false if this machine is configured as a router
	if said := h.run(announceTransit); strings.HasPrefix(said, "IPv4 packets") != isOnlyOurs {
		t.Errorf("after minictl has turned it on: %q", said)
	}

	h.Config.Networks.ForwardNoDrop = true
	if said := h.run(announceTransit); said != "" {
		t.Errorf("with the setting: %s", said)
	}
}
