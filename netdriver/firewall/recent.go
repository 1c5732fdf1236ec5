package firewall

import (
	"bytes"
	"fmt"
	"slices"
	"time"

	"github.com/google/nftables"
	"github.com/google/nftables/expr"
	"golang.org/x/sys/unix"
)

// Some rules note in a set what they have stopped, so that doctor can name it.

// recentFor is how long such a set keeps an element after its last packet.
const recentFor = 10 * time.Minute

// recentSet adds a set for addTo.
func (l *layout) recentSet(t *nftables.Table, name string, key nftables.SetDatatype) *nftables.Set {
	return l.set(&nftables.Set{Table: t, Name: name, KeyType: key, Dynamic: true, HasTimeout: true, Timeout: recentFor, Size: 256}, nil)
}

// addTo adds the key in register 1 to a set. A full set ends the rule, so the verdict needs a rule of its own.
func addTo(s *nftables.Set) expr.Any {
	return &expr.Dynset{SrcRegKey: reg1, SetName: s.Name, SetID: s.ID, Operation: unix.NFT_DYNSET_OP_UPDATE}
}

// recentElements returns the elements of a recentSet, sorted. A set that the table lacks has none.
func (f *Firewall) recentElements(name string) ([]nftables.SetElement, error) {
	f.mu.Lock()
	defer f.mu.Unlock()

	if !f.kernel.present() {
		return nil, nil
	}
	c, err := f.kernel.dial()
	if err != nil {
		return nil, err
	}
	table := &nftables.Table{Name: tableName, Family: nftables.TableFamilyINet}
	sets, err := c.GetSets(table)
	if err != nil {
		return nil, fmt.Errorf("list sets: %w", closeAfter(err, &f.kernel))
	}
	if !slices.ContainsFunc(sets, func(s *nftables.Set) bool { return s.Name == name }) {
		return nil, nil
	}

	elements, err := c.GetSetElements(&nftables.Set{Table: table, Name: name})
	if err != nil {
		return nil, fmt.Errorf("list set %s: %w", name, closeAfter(err, &f.kernel))
	}
	slices.SortFunc(elements, func(a, b nftables.SetElement) int { return bytes.Compare(a.Key, b.Key) })
	return elements, nil
}
