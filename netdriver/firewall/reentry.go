package firewall

import (
	"errors"
	"fmt"
	"math"
	"net/netip"
	"slices"

	"github.com/containerd/errdefs"
	"github.com/google/nftables"
	"github.com/google/nftables/expr"

	"github.com/minictl/minictl/netdriver/nft"
	"github.com/minictl/minictl/netdriver/nl"
)

// This file makes an admitted packet arrive again; see visitors.go. A rule sends a duplicate of it to lo, which firewalls leave open,
// and drops it. A filter there redirects the duplicate to the link by which the packet has come.
//
// Only tables of a single IP family can duplicate, so there are two more. They never change, and act only on what the main table has
// tagged. If a part is missing, the packet goes to the socket that reserves the port, so the port is closed and not open.

// The priorities at the input hook. Only the confirmation of a connection may come later, which for IPv6 has MaxInt32 - 1. A
// confirmed connection would stay untranslated.
const (
	afterFirewallPriority nftables.ChainPriority = math.MaxInt32 - 3
	reentryPriority       nftables.ChainPriority = math.MaxInt32 - 2
)

const reentryChain = "reenter"

// needsReentry does not depend on the ports. The first filter on lo makes the kernel drop that link's packets for a moment, which is
// better done once as the host starts.
func (sp spec) needsReentry() bool { return sp.obeysHost && len(sp.bridges) > 0 }

// reentry is the result of the last attempt to set the parts up.
type reentry struct {
	wasTried bool
	errs     [2]error // by family
}

// check returns an error if sp has a port for which the parts are missing. A host without such ports does without them.
func (r reentry) check(sp spec) error {
	for i, err := range r.errs {
		if err != nil && len(sp.visitedPorts(families[i])) > 0 {
			return errdefs.ErrFailedPrecondition.WithMessage(fmt.Sprintf("published ports cannot pass this host's firewall: %v. "+
				"That takes the kernel's modules nft_dup_ipv4, nft_dup_ipv6, cls_u32 and act_mirred. "+
				`To open published ports whatever the firewall says, set "ports-obey-firewall": false in /etc/minictl/daemon.json`, err))
		}
	}
	return nil
}

// prepareReentry runs before the table for sp is written. Callers hold mu.
func (f *Firewall) prepareReentry(sp spec) error {
	if f.reentry.wasTried && f.reentry.check(sp) == nil {
		return nil
	}
	_, err := f.ensureReentry(sp)
	return err
}

// ensureReentry adds the missing tables and filters, and reports whether it has added a table. Callers hold mu.
func (f *Firewall) ensureReentry(sp spec) (hasAdded bool, err error) {
	f.reentry = reentry{wasTried: sp.needsReentry()}
	if !sp.needsReentry() {
		return false, nil
	}

	filterErr := redirectToLinks(sp)
	for i, family := range families {
		var tableErr error
		if !f.kernel.hasReentryTable(family) {
			tableErr = f.kernel.writeReentryTable(family)
			hasAdded = hasAdded || tableErr == nil
		}
		f.reentry.errs[i] = errors.Join(filterErr, tableErr)
	}
	return hasAdded, f.reentry.check(sp)
}

// redirectToLinks gives a filter to each link by which visitors can come.
func redirectToLinks(sp spec) error {
	return nl.With(func(c *nl.Conn) error {
		links, err := c.Links()
		if err != nil {
			return err
		}
		return c.SetReentries(slices.DeleteFunc(links, func(l nl.Link) bool {
			_, isOurs := sp.bridges[l.Name]
			return isOurs || l.Index == nl.LoopbackIndex || l.Master != 0 // a port's packets arrive by its bridge or bond
		}))
	})
}

// removeUnusedReentry removes the tables and filters, unless the spec needs some. Callers hold mu.
func (f *Firewall) removeUnusedReentry() error {
	if f.spec.needsReentry() {
		return nil
	}

	c, err := f.kernel.dial()
	if err != nil {
		return err
	}
	for _, family := range families {
		if t := reentryTable(family); f.kernel.hasTable(t) {
			c.DelTable(t)
		}
	}
	return errors.Join(f.kernel.flush(nil), nl.With(func(c *nl.Conn) error { return c.SetReentries(nil) }))
}

func reentryTable(f fam) *nftables.Table {
	return &nftables.Table{Name: tableName, Family: nftables.TableFamily(f.NFProto)}
}

func (k *kernel) hasReentryTable(f fam) bool {
	c, err := k.dial()
	if err != nil {
		return false
	}
	t := reentryTable(f)
	rules, err := c.GetRules(t, &nftables.Chain{Table: t, Name: reentryChain})
	return err == nil && len(rules) == 1
}

func (k *kernel) writeReentryTable(f fam) error {
	c, err := k.dial()
	if err != nil {
		return err
	}

	loopback := netip.IPv6Loopback()
	if f.AddrLen == 4 {
		loopback = netip.AddrFrom4([4]byte{127, 0, 0, 1})
	}
	isAdmitted := []expr.Any{meta(expr.MetaKeyPRIORITY, reg1), equals(nft.Native(tagAdmitted)...)}
	duplicate := []expr.Any{&expr.Immediate{Register: reg1, Data: loopback.AsSlice()}, &expr.Dup{RegAddr: reg1}}

	t := reentryTable(f)
	var l layout
	l.base(t, reentryChain, nftables.ChainTypeFilter, nftables.ChainHookInput, reentryPriority,
		rule(isAdmitted, setTag(tagReentered), duplicate, drop()))

	c.AddTable(t)
	c.DelTable(t) // added first, because deleting a missing table would fail the transaction
	c.AddTable(t)
	if err := k.flush(l.queue(c, t, nil)); err != nil {
		return fmt.Errorf("write the table for IPv%s: %w", f.Suffix, err)
	}
	return nil
}
