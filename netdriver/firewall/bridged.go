package firewall

import (
	"context"
	"net/netip"
	"slices"

	"github.com/google/nftables"

	"github.com/minictl/minictl/netdriver/nl"
)

// BridgedBlocks returns the chains of other programs that drop traffic between two containers on the bridge whose
// subnet contains addr. Such traffic meets the forward hook only while br_netfilter is enabled.
func (f *Firewall) BridgedBlocks(_ context.Context, addr netip.Addr) ([]Block, error) {
	key := "net/bridge/bridge-nf-call-iptables"
	if addr.Is6() {
		key = "net/bridge/bridge-nf-call-ip6tables"
	}
	if enabled, _ := nl.Sysctl(key); enabled != "1" { // the key is missing unless the module is loaded
		return nil, nil
	}

	var out []Block
	err := f.eachForeignTable(func(ev *evaluator, fam tableFamily, _ [2]string) error {
		if addr.Is4() && !fam.four || addr.Is6() && !fam.six {
			return nil
		}

		for _, b := range f.spec.sortedBridges() {
			if !slices.ContainsFunc(b.Subnets, func(p netip.Prefix) bool { return p.Contains(addr) }) {
				continue
			}

			bridged := packet{in: b.Interface, out: b.Interface, six: addr.Is6()}
			chain, err := ev.blocks(passCheck{hook: nftables.ChainHookForward, packets: []packet{bridged}})
			if err != nil {
				return err
			}
			if chain != "" {
				out = append(out, Block{Family: fam.name, Table: ev.table.Name, Chain: chain, Bridge: b.Interface, Owner: ev.owner(fam.name)})
			}
		}
		return nil
	})
	return out, err
}
