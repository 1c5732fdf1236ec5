package nl

import (
	"cmp"
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"net"
	"net/netip"

	"github.com/containerd/errdefs"
	"github.com/vishvananda/netlink"
	rtnl "github.com/vishvananda/netlink/nl"
	"golang.org/x/sys/unix"
)

// Link is the observed state of a network device.
type Link struct {
	Index  int
	Name   string
	Kind   string // bridge, veth, vxlan …; "" or "device" for hardware
	Alias  string
	MTU    int // bytes
	MAC    net.HardwareAddr
	Up     bool // administrative state (IFF_UP)
	Oper   bool // operational state (RFC 2863): the device carries frames
	Master int  // index of the bridge it is a port of; 0: none
	Peer   int  // index of a veth's other end, in the namespace PeerNS
	PeerNS int  // see Conn.NSID; for a vxlan device the namespace of its outer socket; -1: the same namespace
	VXLAN  VXLAN

	Received, Sent Traffic
}

// Traffic counts the frames that a device has carried in one direction.
type Traffic struct{ Bytes, Packets uint64 }

// VXLAN describes a tunnel device (RFC 7348). AddVXLAN also sets proxy, l2miss, l3miss, nolearning and outer UDP
// checksums.
type VXLAN struct {
	VNI   uint32
	Port  uint16     // UDP, of both ends
	Local netip.Addr // outer source address; 0.0.0.0: the routes choose
	// Static reports, in a listed Link, that the proxy, miss and learning flags are as AddVXLAN sets them.
	Static bool
}

// Link looks up a device by name. It returns ErrNotFound if there is none.
func (c *Conn) Link(name string) (Link, error) {
	l, err := dump(func() (netlink.Link, error) { return c.h.LinkByName(name) })
	var missing netlink.LinkNotFoundError
	if errors.As(err, &missing) {
		return Link{}, fmt.Errorf("find link %s: %w", name, errdefs.ErrNotFound)
	}
	if err != nil {
		return Link{}, fmt.Errorf("find link %s: %w", name, err)
	}
	if l.Attrs().Name != name { // the kernel also answers to alternative names
		return Link{}, fmt.Errorf("find link %s: %w", name, errdefs.ErrNotFound)
	}
	return read(l), nil
}

// LinkAt looks up a device by index. It returns ErrNotFound if there is none.
func (c *Conn) LinkAt(index int) (Link, error) {
	l, err := dump(func() (netlink.Link, error) { return c.h.LinkByIndex(index) })
	var missing netlink.LinkNotFoundError
	if errors.As(err, &missing) {
		err = unix.ENODEV
	}
	if err != nil {
		return Link{}, wrap(err, "find link", index)
	}
	return read(l), nil
}

// LinksHere lists every device of the calling thread's namespace.
func LinksHere() ([]Link, error) {
	c, err := Here()
	if err != nil {
		return nil, err
	}
	defer c.Close()
	return c.Links()
}

// EachLink calls fn for every device of the namespace. It continues after errors and returns them joined.
func (c *Conn) EachLink(fn func(Link) error) error {
	links, err := c.Links()
	if err != nil {
		return err
	}

	var errs []error
	for _, l := range links {
		errs = append(errs, fn(l))
	}
	return errors.Join(errs...)
}

// Links lists every device of the namespace.
func (c *Conn) Links() ([]Link, error) {
	all, err := dump(c.h.LinkList)
	if err != nil {
		return nil, fmt.Errorf("list links: %w", err)
	}
	links := make([]Link, len(all))
	for i, l := range all {
		links[i] = read(l)
	}
	return links, nil
}

// read converts the library's link type.
func read(l netlink.Link) Link {
	a := l.Attrs()
	r := Link{
		Index: a.Index, Name: a.Name, Kind: l.Type(), Alias: a.Alias, MTU: a.MTU, MAC: a.HardwareAddr,
		Up: a.RawFlags&unix.IFF_UP != 0, Oper: a.OperState == netlink.OperUp,
		Master: a.MasterIndex, Peer: a.ParentIndex, PeerNS: a.NetNsID,
	}
	if s := a.Statistics; s != nil {
		r.Received = Traffic{Bytes: s.RxBytes, Packets: s.RxPackets}
		r.Sent = Traffic{Bytes: s.TxBytes, Packets: s.TxPackets}
	}
	if v, ok := l.(*netlink.Vxlan); ok {
		local, _ := netip.AddrFromSlice(v.SrcAddr)
		r.VXLAN = VXLAN{
			VNI: uint32(v.VxlanId), Port: uint16(v.Port), Local: cmp.Or(local.Unmap(), netip.IPv4Unspecified()),
			Static: v.Proxy && v.L2miss && v.L3miss && !v.Learning,
		}
	}
	return r
}

// AddBridge creates a bridge, or returns ErrAlreadyExists. The MAC is explicit, since otherwise it would change with
// the ports. There is no default VLAN, which would duplicate every FDB entry.
func (c *Conn) AddBridge(name string, mac net.HardwareAddr, mtu int) error {
	attrs := netlink.NewLinkAttrs()
	attrs.Name, attrs.HardwareAddr, attrs.MTU = name, mac, mtu
	noVLAN := uint16(0)
	return c.add(&netlink.Bridge{LinkAttrs: attrs, VlanDefaultPVID: &noVLAN})
}

// Veth describes a veth pair to create.
type Veth struct {
	Name     string // of the end in the Conn's namespace
	MTU      int    // bytes, of both ends
	PeerName string
	PeerMAC  net.HardwareAddr // nil for a random one
	PeerNS   string           // path of the namespace the other end is made in
}

// AddVeth creates a pair with each end directly in its namespace, so that no temporary name can conflict or leak. It
// returns ErrAlreadyExists if either name is taken, and ErrNotFound if the peer's namespace is missing.
func (c *Conn) AddVeth(v Veth) error {
	ns, err := openNS(v.PeerNS)
	if err != nil {
		return fmt.Errorf("add link %s: %w", v.Name, err)
	}
	defer ns.Close()

	attrs := netlink.NewLinkAttrs()
	attrs.Name, attrs.MTU = v.Name, v.MTU
	pair := netlink.NewVeth(attrs)
	pair.PeerName, pair.PeerHardwareAddr, pair.PeerMTU = v.PeerName, v.PeerMAC, uint32(v.MTU)
	pair.PeerNamespace = netlink.NsFd(ns.Fd())
	return c.add(pair)
}

// MacvlanMode determines whether macvlan devices of one parent reach each other.
type MacvlanMode int

// The modes (linux/if_link.h).
const (
	MacvlanBridge   = MacvlanMode(netlink.MACVLAN_MODE_BRIDGE)   // they reach each other
	MacvlanPrivate  = MacvlanMode(netlink.MACVLAN_MODE_PRIVATE)  // they never do
	MacvlanVEPA     = MacvlanMode(netlink.MACVLAN_MODE_VEPA)     // they do if the switch sends it back
	MacvlanPassthru = MacvlanMode(netlink.MACVLAN_MODE_PASSTHRU) // there is only one, which has the parent's MAC
)

// AddMacvlan creates a macvlan device in the namespace at ns. The parent is in the Conn's namespace.
func (c *Conn) AddMacvlan(name string, parent int, mode MacvlanMode, mac net.HardwareAddr, ns string) error {
	attrs := netlink.NewLinkAttrs()
	attrs.Name, attrs.ParentIndex, attrs.HardwareAddr = name, parent, mac
	return c.addIn(ns, &netlink.Macvlan{LinkAttrs: attrs, Mode: netlink.MacvlanMode(mode)})
}

// IPvlanMode selects the layer that ipvlan devices work on, and IPvlanFlag whether they reach each other. The kernel
// stores both per parent, so the device created last sets them for all.
type (
	IPvlanMode int
	IPvlanFlag int
)

// The modes and flags.
const (
	IPvlanL2      = IPvlanMode(netlink.IPVLAN_MODE_L2)      // frames, all with the parent's MAC
	IPvlanL3      = IPvlanMode(netlink.IPVLAN_MODE_L3)      // packets, routed in the parent's namespace, without its packet filter
	IPvlanL3S     = IPvlanMode(netlink.IPVLAN_MODE_L3S)     // the same, through the packet filter
	IPvlanBridge  = IPvlanFlag(netlink.IPVLAN_FLAG_BRIDGE)  // they reach each other
	IPvlanPrivate = IPvlanFlag(netlink.IPVLAN_FLAG_PRIVATE) // they never do
	IPvlanVEPA    = IPvlanFlag(netlink.IPVLAN_FLAG_VEPA)    // they do if the switch sends it back
)

// AddIPvlan creates an ipvlan device in the namespace at ns. The parent is in the Conn's namespace.
func (c *Conn) AddIPvlan(name string, parent int, mode IPvlanMode, flag IPvlanFlag, ns string) error {
	attrs := netlink.NewLinkAttrs()
	attrs.Name, attrs.ParentIndex = name, parent
	return c.addIn(ns, &netlink.IPVlan{LinkAttrs: attrs, Mode: netlink.IPVlanMode(mode), Flag: netlink.IPVlanFlag(flag)})
}

// HasIPvlan reports whether the kernel supports ipvlan, loading the module if needed. It requests a device on a
// nonexistent parent, which fails with EOPNOTSUPP only if the kind is unknown.
func (c *Conn) HasIPvlan() bool {
	probe := netlink.IPVlan{LinkAttrs: netlink.LinkAttrs{Name: "ipvlan-probe", ParentIndex: math.MaxInt32}}
	return !errors.Is(c.add(&probe), unix.EOPNOTSUPP)
}

// AddDummy creates a dummy device.
func (c *Conn) AddDummy(name string) error {
	attrs := netlink.NewLinkAttrs()
	attrs.Name = name
	return c.add(&netlink.Dummy{LinkAttrs: attrs})
}

// OwnGroup is the link group that marks devices as ours when their names do not. It is set at creation, in time for the
// udev rules in cmd/packaging, which match this number and tell network managers to leave the device alone.
const OwnGroup = 7946

// AddVLAN creates an IEEE 802.1Q VLAN device.
func (c *Conn) AddVLAN(name string, parent int, id uint16) error {
	attrs := netlink.NewLinkAttrs()
	attrs.Name, attrs.ParentIndex, attrs.Group = name, parent, OwnGroup
	return c.add(&netlink.Vlan{LinkAttrs: attrs, VlanId: int(id), VlanProtocol: netlink.VLAN_PROTOCOL_8021Q})
}

// AddVXLAN creates a tunnel device in the namespace at ns. Its UDP socket stays in the Conn's namespace.
func (c *Conn) AddVXLAN(name string, v VXLAN, mtu int, ns string) error {
	attrs := netlink.NewLinkAttrs()
	attrs.Name, attrs.MTU = name, mtu
	return c.addIn(ns, &netlink.Vxlan{
		LinkAttrs: attrs, VxlanId: int(v.VNI), Port: int(v.Port), SrcAddr: v.Local.AsSlice(),
		Proxy: true, L2miss: true, L3miss: true, UDPCSum: true,
	})
}

// AddWireGuard creates a WireGuard device in the namespace at ns. Its UDP socket stays in the Conn's namespace. The error is
// EOPNOTSUPP if the kernel has no WireGuard.
func (c *Conn) AddWireGuard(name, ns string) error {
	attrs := netlink.NewLinkAttrs()
	attrs.Name = name
	return c.addIn(ns, &netlink.Wireguard{LinkAttrs: attrs})
}

// addIn creates a device in the namespace at ns. It uses a random name and then renames the device, because kernels
// before 6.14 reject a name that exists in the Conn's namespace, such as eth0.
func (c *Conn) addIn(ns string, l netlink.Link) error {
	attrs := l.Attrs()
	name := attrs.Name
	target, err := openNS(ns)
	if err != nil {
		return fmt.Errorf("add link %s: %w", name, err)
	}
	defer target.Close()

	in, err := At(ns)
	if err != nil {
		return err
	}
	defer in.Close()

	// 48 random bits make 12 hex digits, so the name has the 15 bytes that the kernel allows.
	attrs.Name, attrs.Namespace = fmt.Sprintf("new%012x", rand.Uint64()>>16), netlink.NsFd(target.Fd())
	if err := c.addAs(l, name); err != nil {
		return err
	}

	made, err := in.Link(attrs.Name)
	if err != nil {
		return err
	}

	err = in.SetName(made.Index, name)
	if errors.Is(err, unix.EEXIST) {
		err = fmt.Errorf("add %s %s: %w", l.Type(), name, errdefs.ErrAlreadyExists)
	}
	if err != nil {
		return errors.Join(err, in.Delete(made.Index))
	}
	return nil
}

// add creates a device, or returns ErrAlreadyExists. An unknown kind means that the module could not be loaded, usually
// because a kernel upgrade removed it and the machine has not rebooted.
func (c *Conn) add(l netlink.Link) error { return c.addAs(l, l.Attrs().Name) }

// addAs is like add, but uses name in errors.
func (c *Conn) addAs(l netlink.Link, name string) error {
	err := c.h.LinkAdd(l)
	switch {
	case errors.Is(err, unix.EEXIST):
		err = errdefs.ErrAlreadyExists
	case errors.Is(err, unix.EOPNOTSUPP):
		module := l.Type()
		if module == "vlan" {
			module = "8021q"
		}
		err = fmt.Errorf("the running kernel has no module %s; if it was upgraded, restart the machine: %w", module, err)
	}
	if err != nil {
		return fmt.Errorf("add %s %s: %w", l.Type(), name, err)
	}
	return nil
}

// Delete removes a device, if it exists. Deleting one end of a veth pair removes both.
func (c *Conn) Delete(index int) error {
	err := c.h.LinkDel(ref(index))
	if errors.Is(err, unix.ENODEV) {
		return nil
	}
	return wrap(err, "delete link", index)
}

// deleteGroup is a link group used only to mark devices for DeleteMatching. The number is "mini" in ASCII.
const deleteGroup = 0x6d696e69

// DeleteMatching removes all devices for which match returns true, in one request. That is many times faster than
// deleting them one by one, because each request waits for several RCU grace periods.
func (c *Conn) DeleteMatching(match func(Link) bool) error {
	links, err := c.Links()
	if err != nil {
		return err
	}

	marked := 0
	for _, l := range links {
		if !match(l) {
			continue
		}
		err := c.h.LinkSetGroup(ref(l.Index), deleteGroup)
		if errors.Is(err, unix.ENODEV) {
			continue
		}
		if err != nil {
			return wrap(err, "delete link", l.Index)
		}
		marked++
	}
	if marked == 0 {
		return nil
	}

	err = c.Do(func() error {
		req := rtnl.NewNetlinkRequest(unix.RTM_DELLINK, unix.NLM_F_ACK)
		req.AddData(rtnl.NewIfInfomsg(unix.AF_UNSPEC))
		req.AddData(rtnl.NewRtAttr(unix.IFLA_GROUP, rtnl.Uint32Attr(deleteGroup)))
		_, err := req.Execute(unix.NETLINK_ROUTE, 0)
		return err
	})
	if err != nil && !errors.Is(err, unix.ENODEV) { // ENODEV: all marked devices have vanished meanwhile
		return fmt.Errorf("delete %d links: %w", marked, err)
	}
	return nil
}

// SetUp brings a device up.
func (c *Conn) SetUp(index int) error { return wrap(c.h.LinkSetUp(ref(index)), "set up link", index) }

// DisableARP makes a device send its packets without asking for the neighbour's MAC.
func (c *Conn) DisableARP(index int) error {
	return wrap(c.h.LinkSetARPOff(ref(index)), "disable ARP on link", index)
}

// SetMTU sets a device's MTU.
func (c *Conn) SetMTU(index, mtu int) error {
	return wrap(c.h.LinkSetMTU(ref(index), mtu), fmt.Sprintf("set MTU %d of link", mtu), index)
}

// SetMAC sets the hardware address.
func (c *Conn) SetMAC(index int, mac net.HardwareAddr) error {
	return wrap(c.h.LinkSetHardwareAddr(ref(index), mac), fmt.Sprintf("set MAC %s of link", mac), index)
}

// SetName renames a device, which has to be down on kernels before 6.2.
func (c *Conn) SetName(index int, name string) error {
	return wrap(c.h.LinkSetName(ref(index), name), "rename to "+name+" link", index)
}

// Move moves a device to the namespace at ns and renames it in the same request, so that its old name cannot conflict.
// The device arrives down and without addresses. Move returns ErrAlreadyExists if the new name is taken, and
// ErrNotFound if the namespace is missing.
func (c *Conn) Move(index int, name, ns string) error {
	target, err := openNS(ns)
	if err != nil {
		return err
	}
	defer target.Close()

	err = c.Do(func() error {
		req := rtnl.NewNetlinkRequest(unix.RTM_NEWLINK, unix.NLM_F_ACK)
		msg := rtnl.NewIfInfomsg(unix.AF_UNSPEC)
		msg.Index, msg.Change = int32(index), unix.IFF_UP // set it down, or it cannot be renamed
		req.AddData(msg)
		req.AddData(rtnl.NewRtAttr(unix.IFLA_NET_NS_FD, rtnl.Uint32Attr(uint32(target.Fd()))))
		req.AddData(rtnl.NewRtAttr(unix.IFLA_IFNAME, rtnl.ZeroTerminated(name)))
		_, err := req.Execute(unix.NETLINK_ROUTE, 0)
		return err
	})
	if errors.Is(err, unix.EEXIST) {
		err = errdefs.ErrAlreadyExists
	}
	return wrap(err, "move to "+ns+" as "+name+" link", index)
}

// SetAlias sets a device's alias of at most 255 bytes. Drivers recognize their devices by it.
func (c *Conn) SetAlias(index int, alias string) error {
	return wrap(c.h.LinkSetAlias(ref(index), alias), "set alias of link", index)
}

// SetMaster makes a device a port of a bridge.
func (c *Conn) SetMaster(index, bridge int) error {
	return wrap(c.h.LinkSetMasterByIndex(ref(index), bridge), "add to the bridge link", index)
}

// SetIsolated sets IFLA_BRPORT_ISOLATED: isolated ports of a bridge exchange no frames with each other, only with its
// other ports and the bridge itself.
func (c *Conn) SetIsolated(index int, on bool) error {
	return wrap(c.h.LinkSetIsolated(ref(index), on), "set isolation of bridge port", index)
}

// SetFlood sets IFLA_BRPORT_UNICAST_FLOOD, which determines whether a bridge port receives unknown unicast frames.
func (c *Conn) SetFlood(index int, on bool) error {
	return wrap(c.h.LinkSetFlood(ref(index), on), "set flooding of bridge port", index)
}

// ref returns the library's handle for a device index.
func ref(index int) netlink.Link {
	return &netlink.Device{LinkAttrs: netlink.LinkAttrs{Index: index}}
}

// wrap adds the operation and device to err, and maps ENODEV to ErrNotFound.
func wrap(err error, verb string, index int) error {
	if err == nil {
		return nil
	}
	if errors.Is(err, unix.ENODEV) {
		return fmt.Errorf("%s %d: %w", verb, index, errdefs.ErrNotFound)
	}
	return fmt.Errorf("%s %d: %w", verb, index, err)
}
