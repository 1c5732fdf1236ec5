package servicestatus

import (
	"fmt"
	"net/netip"
	"testing"

	"github.com/minictl/minictl/cmd/internal/services/object"
)

// Traefik sends requests to the addresses that a task shows, also after a reboot without a quorum.
func TestAddressesWithoutALeader(t *testing.T) {
	announced := map[string][]netip.Prefix{"overlay c1": {netip.MustParsePrefix("10.0.0.15/24")}}
	f := Facts{
		Leaderless: true, Routed: map[Container]bool{{ID: "c1"}: true},
		Announced: func(network string, c Container) []netip.Prefix { return announced[network+" "+c.ID] },
	}

	restarted := &object.Task{Status: object.Status{Container: "c1"}}
	for network, want := range map[string]string{"overlay": "[10.0.0.15/24]", "bridge": "[10.0.0.5/24]"} {
		stored := object.Attached{Network: network, Addresses: []string{"10.0.0.5/24", "damaged"}}
		if got := fmt.Sprint(f.Addresses(restarted, stored)); got != want {
			t.Errorf("on the %s: %s, want %s", network, got, want)
		}
	}
}

func TestHostSpeaksOnlyForItsOwnTasks(t *testing.T) {
	f := facts()
	f.Leaderless, f.Routed[Container{Node: "paused", ID: "0"}] = true, true

	if task := parse(f, "1 up running running overlay")[0]; f.Serves(task) {
		t.Error("a task serves because another host announces its container")
	}
}
