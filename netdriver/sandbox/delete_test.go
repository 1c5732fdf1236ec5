package sandbox_test

import (
	"strings"
	"testing"

	"github.com/minictl/minictl/netdriver/netdrivertest"
	"github.com/minictl/minictl/netdriver/sandbox"
	"github.com/minictl/minictl/testing/need"
)

func TestDeleteNamedInterfaces(t *testing.T) {
	need.Root(t)
	path := netdrivertest.NewSandbox(t, netdrivertest.Dir(t), "box").Path
	netdrivertest.MustRun(t, path, "ip link add eth0 type veth peer name outer0")
	netdrivertest.MustRun(t, path, "ip link add side0 type veth peer name side1")

	err := sandbox.DeleteNamedInterfaces(path, []string{"eth0", "eth1"})
	links := netdrivertest.MustRun(t, path, "ip link")
	if err != nil || strings.Contains(links, "eth0") || !strings.Contains(links, "side0") {
		t.Errorf("%v, and there are:\n%s", err, links)
	}
}
