package backends

import (
	"fmt"
	"net/netip"
	"strings"
	"testing"

	"github.com/minictl/minictl/cluster"
	"github.com/minictl/minictl/cmd/internal/host/network/directory"
)

// A replica that has its name's address is replaced by one that starts first. No connection may go to it while it is drained.
func TestOwnAddressLeadsToTheReadyReplicas(t *testing.T) {
	own := netip.MustParseAddr("10.0.0.9")
	service := directory.Service{ID: "s1", Single: true, Addrs: []netip.Addr{own}, Own: map[string][]netip.Addr{"1": {own}}}
	replica := func(slot, address string, isReady bool) cluster.Record {
		r := cluster.Record{ReplicaOf: "s1", Name: "web." + slot + "." + strings.Repeat("t", 25), Address: netip.MustParseAddr(address)}
		if isReady {
			r.Service = &cluster.Service{ID: "s1"}
		}
		return r
	}

	for name, c := range map[string]struct {
		replicas []cluster.Record
		want     string
	}{
		"alone":                    {[]cluster.Record{replica("1", "10.0.0.9", true)}, "map[]"},
		"the successor starts":     {[]cluster.Record{replica("1", "10.0.0.9", true), replica("1", "10.0.0.5", false)}, "map[]"},
		"both are ready":           {[]cluster.Record{replica("1", "10.0.0.9", true), replica("1", "10.0.0.5", true)}, "map[10.0.0.9:[10.0.0.5 10.0.0.9]]"},
		"it is drained":            {[]cluster.Record{replica("1", "10.0.0.9", false), replica("1", "10.0.0.5", true)}, "map[10.0.0.9:[10.0.0.5]]"},
		"it has ended":             {[]cluster.Record{replica("1", "10.0.0.5", true)}, "map[10.0.0.9:[10.0.0.5]]"},
		"another container has it": {[]cluster.Record{{Name: "box", Address: own}, replica("1", "10.0.0.5", true)}, "map[]"},
		"scaling down":             {[]cluster.Record{replica("1", "10.0.0.9", true), replica("2", "10.0.0.5", true)}, "map[]"},
	} {
		if got := fmt.Sprint(planRules([]directory.Service{service}, c.replicas).services); got != c.want {
			t.Errorf("%s: got %s, want %s", name, got, c.want)
		}
	}
}
