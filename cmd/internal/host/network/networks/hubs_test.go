package networks

import (
	"fmt"
	"strings"
	"testing"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/host/network/catalog"
	"github.com/minictl/minictl/netdriver"
	"github.com/minictl/minictl/netdriver/antispoof"
)

func TestChangeHubs(t *testing.T) {
	for _, c := range []struct{ have, add, remove, want string }{
		{"", "shared", "", "[shared]"},
		{"shared", "monitor shared", "", "[monitor shared]"},
		{"shared", "monitor", "shared", "[monitor]"},
		{"gone", "", "gone", "[]"},
		{"gone", "gone", "", "[gone]"},
		{"", "", "shared", "[]"}, // a repeated command
		{"", "shard", "", "give --hub one of acme, monitor, shared"},
		{"shared", "", "shard", "give --hub-rm one of shared"},
		{"", "shared", "shared", "both"},
	} {
		n := &catalog.Network{Name: "data", Hubs: strings.Fields(c.have)}
		req := api.NetworkUpdateRequest{AddHubs: strings.Fields(c.add), RemoveHubs: strings.Fields(c.remove)}
		hubs, err := changeHubs(n, req, []string{"acme", "monitor", "shared"})
		got := fmt.Sprint(hubs)
		if err != nil {
			got = err.Error()
		}
		if !strings.Contains(got, c.want) {
			t.Errorf("%+v: got %s", c, got)
		}
	}
}

func TestNetworksOnWhichHubsHold(t *testing.T) {
	for want, change := range map[string]func(n *catalog.Network, isSettled *bool){
		"<nil>":             func(*catalog.Network, *bool) {},
		"only overlay":      func(n *catalog.Network, _ *bool) { n.Driver = netdriver.TypeMacvlan },
		"minictl's own":     func(n *catalog.Network, _ *bool) { n.Edge = true },
		"can pose as":       func(n *catalog.Network, _ *bool) { n.Options = map[string]string{antispoof.Option: "false"} },
		"may still go back": func(_ *catalog.Network, isSettled *bool) { *isSettled = false },
	} {
		n, isSettled := &catalog.Network{Driver: netdriver.TypeOverlay, Scope: catalog.ScopeGlobal}, true
		change(n, &isSettled)
		ns := &Networks{isSettled: func() bool { return isSettled }}
		if got := fmt.Sprint(ns.checkHubsHold(n)); !strings.Contains(got, want) {
			t.Errorf("got %s, want %s", got, want)
		}
	}
}
