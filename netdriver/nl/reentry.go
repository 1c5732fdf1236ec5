package nl

import (
	"errors"
	"slices"

	"github.com/containerd/errdefs"
	"github.com/vishvananda/netlink"
	rawnl "github.com/vishvananda/netlink/nl"
	"golang.org/x/sys/unix"
)

// LoopbackIndex is the index of lo in every network namespace.
const LoopbackIndex = 1

// reentryPriority is the tc priority of SetReentries' filters. It precedes those that tc assigns by itself.
const reentryPriority = 109

// SetReentries makes a packet that has arrived by one of the links, and is then sent to lo, arrive by that link again. The host's
// own packets have arrived by no link, so they pass. No links remove the filters.
func (c *Conn) SetReentries(links []Link) error {
	filters, err := c.h.FilterList(ref(LoopbackIndex), netlink.HANDLE_MIN_EGRESS)
	if err != nil && !errors.Is(err, unix.EINVAL) && !errors.Is(err, unix.ENOENT) { // these mean that there is no qdisc
		return wrap(err, "list the filters of link", LoopbackIndex)
	}

	missing := slices.Clone(links)
	var stale []netlink.Filter
	for _, f := range filters {
		ours, isU32 := f.(*netlink.U32)
		if !isU32 || ours.Priority != reentryPriority {
			continue
		}
		if i := slices.IndexFunc(missing, func(l Link) bool { return l.Index == ours.RedirIndex }); i >= 0 {
			missing = slices.Delete(missing, i, i+1)
		} else {
			stale = append(stale, &netlink.U32{FilterAttrs: ours.FilterAttrs})
		}
	}

	if len(links) == 0 && len(stale) > 0 {
		all := &netlink.U32{FilterAttrs: reentryAttrs()}
		return errors.Join(wrap(c.h.FilterDel(all), "remove the filters of link", LoopbackIndex), c.RemoveEmptyClsact(LoopbackIndex))
	}
	for _, f := range stale {
		if err := ignoreMissing(c.h.FilterDel(f)); err != nil {
			return wrap(err, "remove a filter of link", LoopbackIndex)
		}
	}
	return c.addReentries(missing)
}

func reentryAttrs() netlink.FilterAttrs {
	return netlink.FilterAttrs{LinkIndex: LoopbackIndex, Parent: netlink.HANDLE_MIN_EGRESS, Priority: reentryPriority, Protocol: unix.ETH_P_ALL}
}

func (c *Conn) addReentries(links []Link) error {
	if len(links) == 0 {
		return nil
	}

	switch err := c.h.QdiscAdd(clsact(LoopbackIndex)); {
	case errors.Is(err, unix.EEXIST) && c.HasIngressQdisc(LoopbackIndex):
		return errdefs.ErrFailedPrecondition.WithMessage("lo has an ingress qdisc, which excludes the qdisc clsact")
	case err != nil && !errors.Is(err, unix.EEXIST):
		return wrap(err, "add a clsact qdisc to link", LoopbackIndex)
	}

	for _, l := range links {
		err := c.Do(func() error { return addReentry(l) })
		if err != nil && !errors.Is(err, unix.ENODEV) { // the link may have just been removed
			return wrap(err, "add a filter that redirects to link", l.Index)
		}
	}
	return nil
}

// addReentry does this, for which the library lacks indev:
//
//	tc filter add dev lo egress u32 match u32 0 0 indev LINK action mirred ingress redirect dev LINK
//
// A BPF program would need no filter for each link, but its redirection hands a link only frames with that link's MAC address.
func addReentry(l Link) error {
	matchAll := rawnl.TcU32Sel{Nkeys: 1, Flags: rawnl.TC_U32_TERMINAL, Keys: []rawnl.TcU32Key{{}}}
	redirect := netlink.NewMirredAction(l.Index)
	redirect.MirredAction = netlink.TCA_INGRESS_REDIR

	options := rawnl.NewRtAttr(rawnl.TCA_OPTIONS, nil)
	options.AddRtAttr(rawnl.TCA_U32_SEL, matchAll.Serialize())
	options.AddRtAttr(rawnl.TCA_U32_INDEV, rawnl.ZeroTerminated(l.Name))
	if err := netlink.EncodeActions(options.AddRtAttr(rawnl.TCA_U32_ACT, nil), []netlink.Action{redirect}); err != nil {
		return err
	}

	attrs := reentryAttrs()
	request := rawnl.NewNetlinkRequest(unix.RTM_NEWTFILTER, unix.NLM_F_CREATE|unix.NLM_F_EXCL|unix.NLM_F_ACK)
	request.AddData(&rawnl.TcMsg{Ifindex: LoopbackIndex, Parent: attrs.Parent, Info: netlink.MakeHandle(attrs.Priority, rawnl.Swap16(attrs.Protocol))})
	request.AddData(rawnl.NewRtAttr(rawnl.TCA_KIND, rawnl.ZeroTerminated("u32")))
	request.AddData(options)
	_, err := request.Execute(unix.NETLINK_ROUTE, 0)
	return err
}
