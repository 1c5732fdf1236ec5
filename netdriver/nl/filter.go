package nl

import (
	"errors"
	"fmt"
	"slices"

	"github.com/vishvananda/netlink"
	rawnl "github.com/vishvananda/netlink/nl"
	"golang.org/x/sys/unix"
)

// Filter is one of our BPF classifiers, by default on a device's ingress. Its lower 16 bits are its tc priority, and the others
// tell apart the filters of one priority. Classifiers attach to the clsact qdisc, which has an ingress and an egress hook.
type Filter uint32

// The filters on a network's own devices, such as a container's bridge port, in the order in which they run.
const (
	GuardFilter    Filter = iota + 1 // drops packets with a spoofed source
	FastPathFilter                   // the fast path: forwards overlay packets past the bridge and the VXLAN device
	NATFilter                        // translates between a container's address and that of its hidden gateway endpoint
	HostFilter                       // passes packets between a container and the host's link into its overlay
)

// The filters that keep groups of containers apart, on their bridge ports. They share the guard's priority, because they too must run
// before every filter that forwards.
const (
	IsolateSentFilter     = GuardFilter + 1<<16
	IsolateReceivedFilter = GuardFilter + 2<<16 // on the egress
)

// The fast path's filters on the host's own interface. They run after the administrator's filters.
const (
	TunnelInFilter  Filter = 0xfe00 + iota
	TunnelOutFilter        // on the egress
)

func (f Filter) priority() uint16 { return uint16(f) }

func (f Filter) handle() uint32 { return 1 + uint32(f>>16) }

func (f Filter) parent() uint32 {
	if f == TunnelOutFilter || f == IsolateReceivedFilter {
		return netlink.HANDLE_MIN_EGRESS
	}
	return netlink.HANDLE_MIN_INGRESS
}

// Filter returns the name of a device's classifier, or "" if there is none.
func (c *Conn) Filter(index int, which Filter) (string, error) {
	list, err := c.h.FilterList(ref(index), which.parent())
	if errors.Is(err, unix.EINVAL) || errors.Is(err, unix.ENOENT) { // no such qdisc
		return "", nil
	}
	if err != nil {
		return "", wrap(err, "list the filters of link", index)
	}

	for _, f := range list {
		if b, ok := f.(*netlink.BpfFilter); ok && b.Priority == which.priority() && b.Handle == which.handle() {
			return b.Name, nil
		}
	}
	return "", nil
}

// IngressDrops returns the drop counters of the clsact qdiscs by link index.
func (c *Conn) IngressDrops() (map[int]uint64, error) {
	list, err := c.h.QdiscList(nil)
	if err != nil {
		return nil, fmt.Errorf("list queueing disciplines: %w", err)
	}
	out := map[int]uint64{}
	for _, q := range list {
		if a := q.Attrs(); q.Type() == "clsact" && a.Statistics != nil && a.Statistics.Queue != nil {
			out[a.LinkIndex] = uint64(a.Statistics.Queue.Drops)
		}
	}
	return out, nil
}

// SetFilter attaches a BPF program to a device in direct-action mode (tc-bpf(8)), in place of the previous one.
func (c *Conn) SetFilter(index int, which Filter, fd int, name string) error {
	if err := c.h.QdiscAdd(clsact(index)); err != nil && !errors.Is(err, unix.EEXIST) {
		return wrap(err, "add a clsact qdisc to link", index)
	}
	f := which.on(index)
	f.Fd, f.Name = fd, name
	return wrap(c.h.FilterReplace(f), "filter what comes in by link", index)
}

// RemoveFilter detaches a classifier, if it is there.
func (c *Conn) RemoveFilter(index int, which Filter) error {
	name, err := c.Filter(index, which)
	if err != nil || name == "" {
		return err
	}
	return wrap(ignoreMissing(c.h.FilterDel(which.on(index))), "unfilter what comes in by link", index)
}

// on identifies the filter on a device.
func (f Filter) on(index int) *netlink.BpfFilter {
	return &netlink.BpfFilter{DirectAction: true, FilterAttrs: netlink.FilterAttrs{
		LinkIndex: index, Parent: f.parent(), Handle: f.handle(), Priority: f.priority(), Protocol: unix.ETH_P_ALL,
	}}
}

func clsact(index int) netlink.Qdisc {
	return &netlink.GenericQdisc{QdiscType: "clsact", QdiscAttrs: netlink.QdiscAttrs{
		LinkIndex: index, Handle: netlink.MakeHandle(0xffff, 0), Parent: netlink.HANDLE_CLSACT,
	}}
}

// HasIngressQdisc reports whether a device has the older ingress qdisc, which excludes clsact and has no egress hook.
func (c *Conn) HasIngressQdisc(index int) bool {
	list, _ := c.h.QdiscList(ref(index))
	return slices.ContainsFunc(list, func(q netlink.Qdisc) bool { return q.Type() == "ingress" })
}

// RemoveEmptyClsact removes the qdisc that SetFilter adds, unless a filter of any program is still attached.
func (c *Conn) RemoveEmptyClsact(index int) error {
	for _, parent := range []uint32{netlink.HANDLE_MIN_INGRESS, netlink.HANDLE_MIN_EGRESS} {
		// FilterList would leave out the kinds of filter that the library cannot parse.
		var filters [][]byte
		err := c.Do(func() (err error) {
			request := rawnl.NewNetlinkRequest(unix.RTM_GETTFILTER, unix.NLM_F_DUMP)
			request.AddData(&rawnl.TcMsg{Ifindex: int32(index), Parent: parent})
			filters, err = request.Execute(unix.NETLINK_ROUTE, unix.RTM_NEWTFILTER)
			return err
		})
		if err != nil || len(filters) > 0 {
			return wrap(err, "list the filters of link", index)
		}
	}
	return wrap(ignoreMissing(c.h.QdiscDel(clsact(index))), "remove the clsact qdisc of link", index)
}
