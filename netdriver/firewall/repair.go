package firewall

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/google/nftables"
	"github.com/mdlayher/netlink"
	"golang.org/x/sys/unix"

	"github.com/minictl/minictl/netdriver/nft"
)

// Repair rewrites the table if it no longer matches the spec, for example after another program ran "nft flush
// ruleset". It returns a description of the difference, or "" if there was none.
func (f *Firewall) Repair(ctx context.Context) (diff string, err error) {
	f.mu.Lock()
	defer f.mu.Unlock()

	if f.held || !f.written { // the daemon is starting, and the spec may be incomplete
		return "", nil
	}

	f.syncForeignChains(f.spec.bridges) // our rules in docker's tables and in the host's own firewall

	// A link may have appeared, too.
	lackedReentry, reentryErr := f.ensureReentry(f.spec)
	defer func() { err = errors.Join(err, reentryErr) }()

	// Our own writes also trigger Repair. Avoid listing the table then, which takes longer than writing it.
	if f.kernel.untouched() {
		return "", nil
	}

	// The generation is the kernel's count of nftables transactions. It is read before the comparison, so that a change
	// during the comparison makes the next Repair compare again.
	gen, l := f.kernel.generation(), plan(f.spec)
	if diff, err = f.kernel.differs(l); err != nil {
		return "", err
	}
	if diff == "" {
		f.ignored, f.kernel.verifiedGen, f.kernel.layout = "", gen, l
	}
	if diff == f.ignored && lackedReentry {
		return "the table for published ports was gone", flushUntranslated(ctx, f.spec)
	}
	if diff == f.ignored { // no difference, or one that rewriting did not remove
		return "", nil
	}

	if err := f.restore(ctx); err != nil {
		return diff, fmt.Errorf("repair firewall table: %w", err)
	}

	// If this kernel lists our rules in an unexpected form, remember that instead of rewriting them forever.
	if f.ignored, err = f.kernel.differs(l); f.ignored != "" {
		f.log.ErrorContext(ctx, "the kernel lists the packet rules differently than written; ignoring this difference", "found", f.ignored)
	}
	return diff, err
}

// Untouched reports whether all changes of nftables since the last Repair are known to be this Firewall's.
func (f *Firewall) Untouched() bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.kernel.untouched()
}

// differs describes the first difference between the kernel's table and l, or returns "".
func (k *kernel) differs(l *layout) (string, error) {
	c, err := k.dial()
	if err != nil {
		return "", err
	}
	diff, err := l.differs(c)
	if err != nil {
		return "", fmt.Errorf("read nftables table %s: %w", tableName, closeAfter(err, k))
	}
	return diff, nil
}

// closeAfter closes the connection, which may hold unread replies after a failure, and returns err.
func closeAfter(err error, k *kernel) error {
	_ = k.close()
	return err
}

func (l *layout) differs(c *nftables.Conn) (string, error) {
	tables, err := c.ListTablesOfFamily(nftables.TableFamilyINet)
	if err != nil {
		return "", err
	}

	i := slices.IndexFunc(tables, func(t *nftables.Table) bool { return t.Name == tableName })
	switch {
	case l == nil && i < 0:
		return "", nil
	case l == nil:
		return "the table is there", nil
	case i < 0:
		return "the table was gone", nil
	case isDormant(tables[i]):
		return "the table was dormant", nil
	}

	diff, err := l.setsDiffer(c, tables[i])
	if err != nil || diff != "" {
		return diff, err
	}
	return l.chainsDiffer(c, tables[i])
}

// isDormant reports whether a table is switched off. The library leaves its flags in network byte order.
func isDormant(t *nftables.Table) bool {
	return binary.BigEndian.Uint32(nft.Native(t.Flags))&unix.NFT_TABLE_F_DORMANT != 0
}

func (l *layout) chainsDiffer(c *nftables.Conn, t *nftables.Table) (string, error) {
	all, err := nft.Chains(c, t)
	if err != nil {
		return "", err
	}

	have := map[string]*nftables.Chain{}
	for _, ch := range all {
		have[ch.Name] = ch
	}

	for _, want := range l.chains {
		name := want.chain.Name
		ch, ok := have[name]
		if !ok {
			return fmt.Sprintf("chain %s was gone", name), nil
		}
		if !sameChain(want.chain, ch) {
			return fmt.Sprintf("chain %s was at another hook, or of another policy", name), nil
		}

		rules, err := c.GetRules(t, ch)
		if err != nil {
			return "", err
		}
		if len(rules) != len(want.rules) {
			return fmt.Sprintf("chain %s had %d rules, not %d", name, len(rules), len(want.rules)), nil
		}
		if !sameRules(want.rules, rules) {
			return fmt.Sprintf("chain %s had another rule", name), nil
		}
		delete(have, name)
	}
	return unknown("chain", have), nil
}

func (l *layout) setsDiffer(c *nftables.Conn, t *nftables.Table) (string, error) {
	all, err := c.GetSets(t)
	if err != nil {
		return "", err
	}

	have := map[string]*nftables.Set{}
	for _, s := range all {
		s.Table = t
		have[s.Name] = s
	}

	for _, want := range l.sets {
		name := want.set.Name
		s, ok := have[name]
		if !ok {
			return fmt.Sprintf("set %s was gone", name), nil
		}
		if !sameSet(want.set, s) {
			return fmt.Sprintf("set %s was of another kind", name), nil
		}

		delete(have, name)
		if s.Dynamic {
			continue // the kernel fills it
		}

		elements, err := c.GetSetElements(s)
		if err != nil {
			return "", err
		}

		if diff := elementsDiffer(name, want.elements, elements); diff != "" {
			return diff, nil
		}
	}
	return unknown("set", have), nil
}

// unknown describes the first of the unexpected chains or sets, or returns "".
func unknown[T any](kind string, left map[string]T) string {
	if len(left) == 0 {
		return ""
	}
	return fmt.Sprintf("%s %s was unexpected", kind, slices.Min(slices.Collect(maps.Keys(left))))
}

// isOverrun reports whether notifications were lost because the socket buffer was full.
func isOverrun(err error) bool { return errors.Is(err, unix.ENOBUFS) }

// debounce is how long Watch waits after a change, because programs write their rules in several steps.
const debounce = 100 * time.Millisecond

// Watch calls changed after any process, including this one, modifies nftables in the calling thread's network
// namespace. A burst of changes causes one call. Watch returns when ctx ends.
func Watch(ctx context.Context, changed func()) error {
	c, err := netlink.Dial(unix.NETLINK_NETFILTER, nil)
	if err != nil {
		return fmt.Errorf("watch nftables: %w", err)
	}
	defer c.Close()

	if err := c.JoinGroup(unix.NFNLGRP_NFTABLES); err != nil {
		return fmt.Errorf("watch nftables: %w", err)
	}

	// A deadline in the past interrupts a blocked Receive.
	stop := context.AfterFunc(ctx, func() { _ = c.SetReadDeadline(time.Unix(1, 0)) })
	defer stop()

	for ctx.Err() == nil {
		_, err := c.Receive() // an overrun also means that something changed
		if ctx.Err() != nil {
			break
		}
		if err != nil && !isOverrun(err) {
			return fmt.Errorf("watch nftables: %w", err)
		}

		for over := time.Now().Add(debounce); time.Now().Before(over) && ctx.Err() == nil; {
			_ = c.SetReadDeadline(over)
			if _, err := c.Receive(); err != nil && !isOverrun(err) {
				break
			}
		}

		if ctx.Err() == nil {
			_ = c.SetReadDeadline(time.Time{})
			changed()
		}
	}
	return nil
}
