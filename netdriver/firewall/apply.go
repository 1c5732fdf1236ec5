package firewall

import (
	"errors"
	"fmt"
	"log/slog"
	"reflect"
	"slices"

	"github.com/google/nftables"

	"github.com/minictl/minictl/netdriver/nft"
)

// maxElements is the most set elements sent in one message. A netlink attribute's length is only 16 bits.
const maxElements = 400

// kernel is a connection to nftables, bound to the network namespace of its first use. It stays open because closing it
// after a deletion blocks for an RCU grace period (10 to 30 ms), which would slow container starts.
type kernel struct {
	log  *slog.Logger
	conn *nft.Conn

	// A layout is the complete content of our table: its sets, chains and rules. The kernel's table is known to have
	// matched layout in the generation verifiedGen. The generation is the kernel's count of nftables transactions.
	verifiedGen uint32 // 0: never
	layout      *layout
}

func (k *kernel) dial() (*nftables.Conn, error) {
	if k.conn == nil {
		c, err := nft.Dial()
		if err != nil {
			return nil, err
		}
		k.conn = c
	}
	return k.conn.Conn, nil
}

// generation returns the counter of the namespace's transactions. It is 0 only if it cannot be read.
func (k *kernel) generation() uint32 {
	if _, err := k.dial(); err != nil {
		return 0
	}

	gen, err := k.conn.Generation()
	if err != nil {
		_ = k.close() // it may hold an unread reply
		return 0
	}
	return gen
}

func (k *kernel) close() error {
	c := k.conn
	k.conn = nil
	if c == nil {
		return nil
	}
	return c.CloseLasting()
}

// apply makes the kernel's table equal l in one transaction. A nil l removes the table. If only sets differ, only they are
// written.
//
// The table, chains and sets are kept and only their contents replaced. Recreating the table in one transaction is
// atomic too, but the old and new chains are separate hooks. A packet that passes the new hook before the switch and
// the old one after it meets no rule, and its connection is refused. The table is therefore recreated only if it cannot
// take the new contents, for example because an older version wrote it.
func (k *kernel) apply(l *layout) error {
	write := func() error { return k.commit(l, false) }
	if k.untouched() && l.sameRules(k.layout) {
		changed := l.changedSets(k.layout)
		if len(changed) == 0 {
			return nil
		}
		write = func() error { return k.refill(changed) }
	}

	err := write()
	if err != nil && l != nil {
		k.log.Warn("the firewall table cannot be changed in place and is replaced", "err", err)
		err = k.commit(l, true)
	}
	if err != nil {
		return fmt.Errorf("commit nftables table %s: %w", tableName, err)
	}

	if k.verifiedGen != 0 && k.generation() == k.verifiedGen+1 { // nobody else has written meanwhile
		k.verifiedGen, k.layout = k.verifiedGen+1, l
	}
	return nil
}

// untouched reports whether the table is known to equal k.layout.
func (k *kernel) untouched() bool { return k.verifiedGen != 0 && k.generation() == k.verifiedGen }

// sameRules reports whether two layouts differ in nothing but their sets' elements. That is the case when only
// published ports or the addresses of the cluster's hosts have changed.
func (l *layout) sameRules(o *layout) bool {
	return l != nil && o != nil && reflect.DeepEqual(l.chains, o.chains) &&
		slices.EqualFunc(l.sets, o.sets, func(a, b filledSet) bool { return reflect.DeepEqual(a.set, b.set) })
}

// changedSets returns the sets of l that have different elements in o. The layouts must satisfy sameRules.
func (l *layout) changedSets(o *layout) (changed []filledSet) {
	for i, s := range l.sets {
		if !reflect.DeepEqual(s.elements, o.sets[i].elements) {
			changed = append(changed, s)
		}
	}
	return changed
}

// elementsOf returns the elements of one of the layout's sets.
func (l *layout) elementsOf(name string) []nftables.SetElement {
	i := slices.IndexFunc(l.sets, func(s filledSet) bool { return s.set.Name == name })
	return l.sets[i].elements
}

// refill replaces the elements of some sets. It takes a fraction of the time of a commit.
func (k *kernel) refill(sets []filledSet) (err error) {
	for _, s := range sets {
		err = errors.Join(err, s.queue(k.conn.Conn, k.layout.elementsOf(s.set.Name)))
	}
	return k.flush(err)
}

// commit writes the whole layout in one transaction, or deletes the table if l is nil. With recreate, it deletes the
// table first, rather than emptying it.
func (k *kernel) commit(l *layout, recreate bool) error {
	c, err := k.dial()
	if err != nil {
		return err
	}

	t := &nftables.Table{Name: tableName, Family: nftables.TableFamilyINet}
	// Adding first lets the delete and flush succeed if there is no table. It is invisible until the commit.
	c.AddTable(t)
	if l == nil || recreate {
		c.DelTable(t)
	}
	if l != nil {
		present, clearErr := l.clear(c, t, recreate)
		err = errors.Join(clearErr, queueCounters(c, t, recreate), l.queue(c, t, present))
	}
	return k.flush(err)
}

// flush commits the queued transaction, unless queueing it has failed with err.
func (k *kernel) flush(err error) error {
	if err == nil {
		err = k.conn.Flush()
	}
	if err != nil {
		// Replies to the failed transaction may still be queued in the socket, so it cannot be reused.
		return errors.Join(err, k.close())
	}
	return nil
}

// clear queues the removal of all rules, and of the chains and sets that are not in the layout. It returns the present
// elements of the sets that are changed element by element.
func (l *layout) clear(c *nftables.Conn, t *nftables.Table, recreate bool) (elementsBySet, error) {
	c.AddTable(t)
	if there, err := c.ListTableOfFamily(t.Name, t.Family); recreate || err != nil || there == nil {
		return nil, nil // nothing to remove; if the lookup failed, so will the transaction
	}

	chains, err := nft.Chains(c, t)
	if err != nil {
		return nil, err
	}

	sets, err := c.GetSets(t)
	if err != nil {
		return nil, fmt.Errorf("list sets: %w", err)
	}

	c.FlushTable(t)
	for _, ch := range chains {
		if !slices.ContainsFunc(l.chains, func(f filledChain) bool { return f.chain.Name == ch.Name }) {
			c.DelChain(ch)
		}
	}

	present := elementsBySet{}
	for _, s := range sets {
		i := slices.IndexFunc(l.sets, func(f filledSet) bool { return f.set.Name == s.Name })
		switch {
		case i < 0:
			c.DelSet(s)
		case !sameSet(l.sets[i].set, s):
			return nil, fmt.Errorf("set %s is of another kind", s.Name) // old kernels would silently keep it
		case l.sets[i].mustNotBeFlushed(): // some kernels do not refill this kind of set atomically
			if present[s.Name], err = c.GetSetElements(s); err != nil {
				return nil, fmt.Errorf("list set %s: %w", s.Name, err)
			}
		}
	}
	return present, nil
}

// present reports whether our table exists. On error it returns false, since writing again is harmless.
func (k *kernel) present() bool {
	return k.hasTable(&nftables.Table{Name: tableName, Family: nftables.TableFamilyINet})
}

func (k *kernel) hasTable(t *nftables.Table) bool {
	c, err := k.dial()
	if err != nil {
		return false
	}
	found, err := c.ListTableOfFamily(t.Name, t.Family)
	return err == nil && found != nil
}

// queue adds the layout's sets, chains and rules to the transaction.
func (l *layout) queue(c *nftables.Conn, t *nftables.Table, present elementsBySet) error {
	for _, s := range l.sets {
		if err := c.AddSet(s.set, nil); err != nil {
			return fmt.Errorf("add set %s: %w", s.set.Name, err)
		}
		if err := s.queue(c, present[s.set.Name]); err != nil {
			return err
		}
	}

	for _, ch := range l.chains {
		c.AddChain(ch.chain)
	}

	for _, ch := range l.chains {
		for _, r := range ch.rules {
			c.AddRule(&nftables.Rule{Table: t, Chain: ch.chain, Exprs: r})
		}
	}
	return nil
}
