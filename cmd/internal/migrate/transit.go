package migrate

import (
	"context"
	"fmt"
	"strings"

	"github.com/minictl/minictl/cmd/internal/host/network/sysctls"
	"github.com/minictl/minictl/netdriver/nl"
)

// Up to 0.4.0, a host on which minictl had turned forwarding on forwarded everybody's packets. Those releases recorded the settings
// that they found at their first start since boot, in the file that package sysctls reads.

// announceTransit changes nothing. It says whether this host stops forwarding between other machines.
func announceTransit(_ context.Context, h Host) error {
	record := sysctls.Record{ExecRoot: h.Config.ExecRoot, ForwardsAll: h.Config.Networks.ForwardNoDrop}

	var families []string
	for _, family := range []struct{ name, key string }{{"IPv4", nl.Forwarding}, {"IPv6", nl.Forwarding6}} {
		isOnlyOurs, err := record.IsForwardingOnlyOurs(family.key)
		if err != nil {
			return err
		}
		if isOnlyOurs && sysctls.IsOn(family.key) {
			families = append(families, family.name)
		}
	}

	if len(families) > 0 {
		h.Notify(fmt.Sprintf("%s packets between other machines will no longer be forwarded: "+
			`on a router or a VPN gateway, first set "ip-forward-no-drop": true in /etc/minictl/daemon.json.`, strings.Join(families, " and ")))
	}
	return nil
}
