package nft

import (
	"fmt"

	"github.com/google/nftables"
	"github.com/google/nftables/expr"
)

// Counter returns a named counter at zero. Unlike a rule's own, it survives when the rules are replaced.
func Counter(t *nftables.Table, name string) nftables.Obj {
	return &nftables.NamedObj{Table: t, Name: name, Type: nftables.ObjTypeCounter, Obj: &expr.Counter{}}
}

// Count adds the packet to a named counter.
func Count(name string) expr.Any { return &expr.Objref{Type: int(nftables.ObjTypeCounter), Name: name} }

// Counters returns the packet count of each named counter in t. A table that does not exist has none.
func Counters(c *nftables.Conn, t *nftables.Table) (map[string]uint64, error) {
	objects, err := c.GetNamedObjects(t)
	if err != nil {
		return nil, fmt.Errorf("list counters of table %s: %w", t.Name, err)
	}

	counts := map[string]uint64{}
	for _, o := range objects {
		if named, ok := o.(*nftables.NamedObj); ok {
			if counter, ok := named.Obj.(*expr.Counter); ok {
				counts[named.Name] = counter.Packets
			}
		}
	}
	return counts, nil
}
