package repair

import (
	"net/netip"
	"slices"
	"testing"

	"github.com/minictl/minictl/cmd/internal/host/state"
	"github.com/minictl/minictl/cmd/internal/host/state/inventory"
	"github.com/minictl/minictl/runtime/container"
)

// A container is named once, whichever of its addresses are listed. Other addresses stand for themselves.
func TestOwners(t *testing.T) {
	inv := inventory.New(inventory.Config{})
	web, err := inv.Add(&container.Spec{ID: "1", Name: "web"})
	if err != nil {
		t.Fatal(err)
	}
	web.Edit(func(s *state.Status) {
		s.Endpoints = []state.Endpoint{
			{Address: netip.MustParsePrefix("10.0.0.2/24")},
			{Address: netip.MustParsePrefix("172.18.0.2/16"), Address6: netip.MustParsePrefix("fd00::2/64")},
		}
	})
	e := New(Config{Containers: inv})
	var addrs []netip.Addr
	for _, a := range []string{"172.18.0.2", "192.0.2.9", "fd00::2"} {
		addrs = append(addrs, netip.MustParseAddr(a))
	}
	if got, want := e.owners(addrs), []string{"192.0.2.9", "container web"}; !slices.Equal(got, want) {
		t.Errorf("%q, want %q", got, want)
	}
}
