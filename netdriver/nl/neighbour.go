package nl

import (
	"errors"
	"fmt"
	"net/netip"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"
)

// Entry is an entry in a device's neighbour table (Address → MAC) or in a tunnel device's forwarding database (MAC →
// Address of the remote host).
type Entry struct {
	Address   netip.Addr
	MAC       HardwareAddr
	Permanent bool // false: learned, ageing or not resolved
}

// Neighbours lists a device's neighbour entries of both families.
func (c *Conn) Neighbours(index int) ([]Entry, error) {
	return c.entries("neighbours", index, unix.AF_UNSPEC, 0)
}

// FDB lists the unicast entries of a tunnel device's own forwarding database ("self" in `bridge fdb show`).
func (c *Conn) FDB(index int) ([]Entry, error) {
	return c.entries("FDB entries", index, unix.AF_BRIDGE, netlink.NTF_SELF)
}

// entries dumps one of the two tables.
func (c *Conn) entries(what string, index, family, flag int) ([]Entry, error) {
	all, err := dump(func() ([]netlink.Neigh, error) { return c.h.NeighList(index, family) })
	if err != nil {
		return nil, wrap(err, "list "+what+" of link", index)
	}

	var list []Entry
	for _, n := range all {
		addr, ok := netip.AddrFromSlice(n.IP)
		if n.Flags&flag != flag || !ok || addr.IsMulticast() {
			continue
		}
		r := Entry{Address: addr.Unmap(), Permanent: n.State&netlink.NUD_PERMANENT != 0}
		copy(r.MAC[:], n.HardwareAddr)
		list = append(list, r)
	}
	return list, nil
}

// SetNeighbour adds or replaces a permanent neighbour entry.
func (c *Conn) SetNeighbour(index int, r Entry) error {
	n := neighbour(index, r)
	n.HardwareAddr = r.MAC[:]
	return wrap(c.h.NeighSet(n), fmt.Sprintf("set neighbour %s of link", r.Address), index)
}

// DeleteNeighbour removes an address's neighbour entry, if it exists.
func (c *Conn) DeleteNeighbour(index int, r Entry) error {
	return wrap(ignoreMissing(c.h.NeighDel(neighbour(index, r))), fmt.Sprintf("delete neighbour %s of link", r.Address), index)
}

// SetFDB adds or replaces a permanent FDB entry of a tunnel device. An exclusive create would fail if the kernel had
// learned the MAC.
func (c *Conn) SetFDB(index int, r Entry) error {
	return wrap(c.h.NeighSet(fdb(index, r)), fmt.Sprintf("set FDB entry %s of link", r.MAC), index)
}

// DeleteFDB removes an FDB entry of a tunnel device, if it exists.
func (c *Conn) DeleteFDB(index int, r Entry) error {
	return wrap(ignoreMissing(c.h.NeighDel(fdb(index, r))), fmt.Sprintf("delete FDB entry %s of link", r.MAC), index)
}

// ntfSticky is NTF_STICKY of linux/neighbour.h, which the library has no name for.
const ntfSticky = 1 << 6

// SetPortFDB pins a MAC to a bridge port, replacing any learned entry. The entry is sticky (Linux 4.20), so neither a
// late frame from the MAC's previous port nor a spoofed one can move it.
func (c *Conn) SetPortFDB(index int, mac HardwareAddr) error {
	n := &netlink.Neigh{
		LinkIndex: index, Family: unix.AF_BRIDGE, State: netlink.NUD_NOARP, HardwareAddr: mac[:],
		Flags: netlink.NTF_MASTER | ntfSticky,
	}
	return wrap(c.h.NeighSet(n), fmt.Sprintf("set FDB entry %s of bridge port", mac), index)
}

// neighbour converts r to an IP neighbour entry.
func neighbour(index int, r Entry) *netlink.Neigh {
	family := netlink.FAMILY_V4
	if r.Address.Is6() {
		family = netlink.FAMILY_V6
	}
	return &netlink.Neigh{
		LinkIndex: index, Family: family, State: netlink.NUD_PERMANENT, Type: unix.RTN_UNICAST, IP: r.Address.AsSlice(),
	}
}

// fdb converts r to an FDB entry.
func fdb(index int, r Entry) *netlink.Neigh {
	return &netlink.Neigh{
		LinkIndex: index, Family: unix.AF_BRIDGE, State: netlink.NUD_PERMANENT, Flags: netlink.NTF_SELF,
		IP: r.Address.AsSlice(), HardwareAddr: r.MAC[:],
	}
}

// ignoreMissing returns nil if err means that the entry does not exist.
func ignoreMissing(err error) error {
	if errors.Is(err, unix.ENOENT) || errors.Is(err, unix.ESRCH) {
		return nil
	}
	return err
}
