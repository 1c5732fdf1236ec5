package firewall

import (
	"github.com/google/nftables"
	"github.com/google/nftables/expr"

	"github.com/minictl/minictl/netdriver/nft"
)

// dropReason says why a rule drops a packet. It names a counter in the table and is a label value in the metrics.
type dropReason string

const (
	dropNonMember       dropReason = "non_member"       // to the VXLAN port from outside the cluster
	dropContainerTunnel dropReason = "container_tunnel" // to the VXLAN port from a container
	dropLoopback        dropReason = "loopback"         // from or to 127.0.0.0/8 on another interface
	dropIsolation       dropReason = "isolation"        // into or out of a restricted network, or to another's gateway
	dropUnpublished     dropReason = "unpublished"      // to a container port that is not published
	dropPrivatePort     dropReason = "private_port"     // from a public address to a port that is PrivateOnly
	dropInvalid         dropReason = "invalid_state"    // rejected by connection tracking
	dropTransit         dropReason = "transit"          // from one other machine to another
	dropMetadata        dropReason = "cloud_metadata"   // from a container to the cloud's metadata service
)

func dropReasons() []dropReason {
	return []dropReason{
		dropNonMember, dropContainerTunnel, dropLoopback, dropIsolation, dropUnpublished, dropPrivatePort, dropInvalid, dropTransit, dropMetadata,
	}
}

// dropFor counts a packet and drops it.
func dropFor(r dropReason) []expr.Any {
	return append([]expr.Any{nft.Count(string(r))}, drop()...)
}

// Drops returns the number of dropped packets by reason. The counts restart at zero when the table is deleted.
func (f *Firewall) Drops() (map[string]uint64, error) {
	f.mu.Lock()
	defer f.mu.Unlock()

	c, err := f.kernel.dial()
	if err != nil {
		return nil, err
	}
	counts, err := nft.Counters(c, &nftables.Table{Name: tableName, Family: nftables.TableFamilyINet})
	if err != nil {
		return nil, closeAfter(err, &f.kernel)
	}

	drops := map[string]uint64{}
	for _, r := range dropReasons() {
		drops[string(r)] = counts[string(r)]
	}
	return drops, nil
}

// queueCounters adds the counters that t lacks to the transaction, or all of them if the transaction recreates t.
func queueCounters(c *nftables.Conn, t *nftables.Table, recreated bool) (err error) {
	var have map[string]uint64
	if !recreated {
		if have, err = nft.Counters(c, t); err != nil {
			return err
		}
	}

	for _, r := range dropReasons() {
		if _, ok := have[string(r)]; !ok {
			c.AddObj(nft.Counter(t, string(r)))
		}
	}
	return nil
}
