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

// The priorities at the input hook. Only the confirmation of a connection comes later.
const (
	afterFirewallPriority nftables.ChainPriority = math.MaxInt32 - 2
	reentryPriority       nftables.ChainPriority = math.MaxInt32 - 1
)

const reentryChain = "reenter"

// needsReentry reports whether visitors of a family can come to a published port.
func (sp spec) needsReentry(f fam) bool {
	return sp.obeysHost && len(sp.bridges) > 0 && len(sp.visitedPorts(f)) > 0
}

// prepareReentry runs before the table for sp is written. The parts stay when the last port goes, since removing them is slow.
// Callers hold mu.
func (f *Firewall) prepareReentry(sp spec) error {
	for i, family := range families {
		if !f.reenters[i] && sp.needsReentry(family) {
			_, err := f.ensureReentry(sp)
			return err
		}
	}
	return nil
}

// ensureReentry adds the tables and filters that sp needs, and reports whether a table was missing. Callers hold mu.
func (f *Firewall) ensureReentry(sp spec) (wasMissing bool, err error) {
	f.reenters = [2]bool{}
	var needed [2]bool
	for i, family := range families {
		if needed[i] = sp.needsReentry(family); needed[i] && !f.kernel.hasReentryTable(family) {
			wasMissing = true
			err = errors.Join(err, f.kernel.writeReentryTable(family))
		}
	}
	if needed == [2]bool{} {
		return false, nil
	}

	if err := errors.Join(err, redirectToLinks(sp)); err != nil {
		return wasMissing, errdefs.ErrFailedPrecondition.WithMessage(fmt.Sprintf("published ports cannot pass this host's firewall: %v. "+
			"That takes the kernel's modules nft_dup_ipv4, nft_dup_ipv6, cls_u32 and act_mirred. "+
			`To open published ports whatever the firewall says, set "ports-obey-firewall": false in /etc/minictl/daemon.json`, err))
	}
	f.reenters = needed
	return wasMissing, nil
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
	if slices.ContainsFunc(families, f.spec.needsReentry) {
		return nil
	}
	f.reenters = [2]bool{}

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
