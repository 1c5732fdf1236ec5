package firewall

import (
	"fmt"

	"github.com/google/nftables"
	"github.com/google/nftables/expr"
)

// dropReason says why a rule drops a packet. It names a counter in the table and is a label value in the metrics.
// The counters are named objects because those survive when the rules are replaced.
type dropReason string

const (
	dropNonMember       dropReason = "non_member"       // to the VXLAN port from outside the cluster
	dropContainerTunnel dropReason = "container_tunnel" // to the VXLAN port from a container
	dropLoopback        dropReason = "loopback"         // from or to 127.0.0.0/8 on another interface
	dropIsolation       dropReason = "isolation"        // across the edge of an internal or closed network, or to another's gateway
	dropUnpublished     dropReason = "unpublished"      // to a container port that is not published
	dropInvalid         dropReason = "invalid_state"    // rejected by connection tracking
)

func dropReasons() []dropReason {
	return []dropReason{dropNonMember, dropContainerTunnel, dropLoopback, dropIsolation, dropUnpublished, dropInvalid}
}

// dropFor counts a packet and drops it.
func dropFor(r dropReason) []expr.Any {
	return append([]expr.Any{&expr.Objref{Type: int(nftables.ObjTypeCounter), Name: string(r)}}, drop()...)
}

// Drops returns the number of dropped packets by reason. The counts restart at zero when the table is deleted.
func (f *Firewall) Drops() (map[string]uint64, error) {
	f.mu.Lock()
	defer f.mu.Unlock()

	c, err := f.kernel.dial()
	if err != nil {
		return nil, err
	}
	counts, err := readCounters(c, &nftables.Table{Name: tableName, Family: nftables.TableFamilyINet})
	if err != nil {
		return nil, closeAfter(err, &f.kernel)
	}

	drops := map[string]uint64{}
	for _, r := range dropReasons() {
		drops[string(r)] = counts[r]
	}
	return drops, nil
}

// readCounters returns the packet count of each counter in t. A table that does not exist has none.
func readCounters(c *nftables.Conn, t *nftables.Table) (map[dropReason]uint64, error) {
	objects, err := c.GetNamedObjects(t)
	if err != nil {
		return nil, fmt.Errorf("list counters of table %s: %w", t.Name, err)
	}

	counts := map[dropReason]uint64{}
	for _, o := range objects {
		if named, ok := o.(*nftables.NamedObj); ok {
			if counter, ok := named.Obj.(*expr.Counter); ok {
				counts[dropReason(named.Name)] = counter.Packets
			}
		}
	}
	return counts, nil
}

// queueCounters adds the counters that t lacks to the transaction, or all of them if the transaction recreates t.
func queueCounters(c *nftables.Conn, t *nftables.Table, recreated bool) (err error) {
	var have map[dropReason]uint64
	if !recreated {
		if have, err = readCounters(c, t); err != nil {
			return err
		}
	}

	for _, r := range dropReasons() {
		if _, ok := have[r]; !ok {
			c.AddObj(&nftables.NamedObj{Table: t, Name: string(r), Type: nftables.ObjTypeCounter, Obj: &expr.Counter{}})
		}
	}
	return nil
}
