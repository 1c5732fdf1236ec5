package nl

import (
	"errors"
	"fmt"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"
)

// IngressFilter returns the name of our BPF classifier on a device's ingress, or "" if there is none.
func (c *Conn) IngressFilter(index int) (string, error) {
	list, err := c.h.FilterList(ref(index), netlink.HANDLE_MIN_INGRESS)
	if errors.Is(err, unix.EINVAL) || errors.Is(err, unix.ENOENT) { // no such qdisc
		return "", nil
	}
	if err != nil {
		return "", wrap(err, "list the filters of link", index)
	}

	for _, f := range list {
		if b, ok := f.(*netlink.BpfFilter); ok && b.Priority == ingressFilter(index).Priority {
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

// SetIngressFilter attaches a BPF classifier to a device's ingress in direct-action mode (tc-bpf(8)). It replaces our
// previous one.
func (c *Conn) SetIngressFilter(index, fd int, name string) error {
	q := &netlink.GenericQdisc{QdiscType: "clsact", QdiscAttrs: netlink.QdiscAttrs{
		LinkIndex: index, Handle: netlink.MakeHandle(0xffff, 0), Parent: netlink.HANDLE_CLSACT,
	}}
	if err := c.h.QdiscAdd(q); err != nil && !errors.Is(err, unix.EEXIST) {
		return wrap(err, "add a clsact qdisc to link", index)
	}
	f := ingressFilter(index)
	f.Fd, f.Name = fd, name
	return wrap(c.h.FilterReplace(f), "filter what comes in by link", index)
}

// RemoveIngressFilter detaches our classifier, if any.
func (c *Conn) RemoveIngressFilter(index int) error {
	name, err := c.IngressFilter(index)
	if err != nil || name == "" {
		return err
	}
	return wrap(ignoreMissing(c.h.FilterDel(ingressFilter(index))), "unfilter what comes in by link", index)
}

// ingressFilter identifies our filter, which has the highest priority.
func ingressFilter(index int) *netlink.BpfFilter {
	return &netlink.BpfFilter{DirectAction: true, FilterAttrs: netlink.FilterAttrs{
		LinkIndex: index, Parent: netlink.HANDLE_MIN_INGRESS, Handle: 1, Priority: 1, Protocol: unix.ETH_P_ALL,
	}}
}
