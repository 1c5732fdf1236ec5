package firewall

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/google/nftables"
	"github.com/mdlayher/netlink"
	"golang.org/x/sys/unix"
)

// Repair compares the kernel's table with the wish and writes it again if somebody has changed it: "nft flush ruleset"
// for one, which other programs run to load rules of their own. It tells what was wrong; "" is nothing.
func (f *Firewall) Repair(ctx context.Context) (wrong string, err error) {
	f.mu.Lock()
	defer f.mu.Unlock()

	if f.held || !f.written {
		return "", nil
	}

	f.besideDocker(f.wish.bridges)
	l := plan(f.wish)
	if wrong, err = f.kernel.differs(l); err != nil || wrong == f.usual {
		return "", err
	}

	if wrong == "" {
		f.usual = ""
		return "", nil
	}
	if err := f.write(ctx, f.wish); err != nil {
		return wrong, fmt.Errorf("repair firewall table: %w", err)
	}
	if err := flushUnruled(ctx, f.wish); err != nil {
		f.log.WarnContext(ctx, "streams that began without the packet rules stay as they are until they pause", "err", err)
	}

	// A kernel that lists what it was given in a form unknown here must not have us write for ever.
	if f.usual, err = f.kernel.differs(l); f.usual != "" {
		f.log.ErrorContext(ctx, "the packet rules are written, and listed otherwise: this difference is not looked at from now on", "found", f.usual)
	}
	return wrong, err
}

// differs tells what is not as the layout says, in a few words.
func (k *kernel) differs(l *layout) (string, error) {
	c, err := k.dial()
	if err != nil {
		return "", err
	}
	wrong, err := l.differs(c)
	if err != nil {
		return "", fmt.Errorf("read nftables table %s: %w", tableName, joinClose(err, k))
	}
	return wrong, nil
}

// joinClose gives the connection up: answers may still wait in it.
func joinClose(err error, k *kernel) error {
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
	}

	wrong, err := l.setsDiffer(c, tables[i])
	if err != nil || wrong != "" {
		return wrong, err
	}
	return l.chainsDiffer(c, tables[i])
}

func (l *layout) chainsDiffer(c *nftables.Conn, t *nftables.Table) (string, error) {
	all, err := c.ListChainsOfTableFamily(t.Family)
	if err != nil {
		return "", err
	}

	have := map[string]*nftables.Chain{}
	for _, ch := range all {
		if ch.Table.Name == t.Name {
			have[ch.Name] = ch
		}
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

		if wrong := elementsDiffer(name, want.elements, elements); wrong != "" {
			return wrong, nil
		}
	}
	return unknown("set", have), nil
}

// unknown names one of those that are left over.
func unknown[T any](kind string, left map[string]T) string {
	if len(left) == 0 {
		return ""
	}
	return fmt.Sprintf("%s %s was too many", kind, slices.Min(slices.Collect(maps.Keys(left))))
}

// isOverrun tells that news were lost for want of room.
func isOverrun(err error) bool { return errors.Is(err, unix.ENOBUFS) }

// settle is how long after a change others' rules are left to come to rest: programs write theirs in several steps.
const settle = 100 * time.Millisecond

// Watch calls changed after somebody, this process included, has changed anything in nftables in the calling thread's
// network namespace, until ctx ends. What comes in bursts is told once.
func Watch(ctx context.Context, changed func()) error {
	c, err := netlink.Dial(unix.NETLINK_NETFILTER, nil)
	if err != nil {
		return fmt.Errorf("watch nftables: %w", err)
	}
	defer c.Close()

	if err := c.JoinGroup(unix.NFNLGRP_NFTABLES); err != nil {
		return fmt.Errorf("watch nftables: %w", err)
	}

	stop := context.AfterFunc(ctx, func() { _ = c.SetReadDeadline(time.Unix(1, 0)) })
	defer stop()

	for ctx.Err() == nil {
		_, err := c.Receive() // news that were lost for want of room are news, too
		if ctx.Err() != nil {
			break
		}
		if err != nil && !isOverrun(err) {
			return fmt.Errorf("watch nftables: %w", err)
		}

		for over := time.Now().Add(settle); time.Now().Before(over) && ctx.Err() == nil; {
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
