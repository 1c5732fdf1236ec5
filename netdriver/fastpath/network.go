package fastpath

import (
	"cmp"
	"errors"
	"fmt"
	"time"

	"github.com/cilium/ebpf/asm"
	"github.com/containerd/errdefs"

	"github.com/minictl/minictl/netdriver/nl"
)

// A BPF program can pass a packet into another namespace only through a veth. So each network's namespace gets a veth
// pair to the host, called its uplink.
const (
	uplinkPrefix = "minifast" // the VNI follows
	innerUplink  = "fast0"
)

// Network describes an overlay network to the fast path, the BPF programs that forward its packets. The usual path,
// through the kernel's bridge and VXLAN device, remains as the fallback.
type Network struct {
	Namespace string // the path of the network's namespace
	VNI       uint32
	Remote    []nl.Entry // the VXLAN device's FDB
	Ports     []Port
}

// Port is a container's link in its network's namespace.
type Port struct {
	Index   int
	MAC     nl.HardwareAddr // of the container
	Sandbox string          // the path of the container's namespace
}

// network is a Network together with its links and BPF map entries.
type network struct {
	Network
	uplink, hostUplink int                  // the uplink's indexes in the network's and the host's namespace
	remote             map[endpointKey]peer // the other hosts' endpoints, each with its host's address
	local              map[endpointKey]localEntry
	peers              map[peer]bool

	isRouter       map[Port]bool // for each port with the BPF program: whether its container has forwarded packets
	routersChecked time.Time
}

func (n Network) uplinkName() string { return fmt.Sprintf("%s%x", uplinkPrefix, n.VNI) }

func (n Network) key(mac nl.HardwareAddr) endpointKey {
	return endpointKey{VNI: wireVNI(n.VNI), MAC: mac}
}

// Set adds or updates a network. c is connected to its namespace. After an error, the network takes the usual path,
// and Probe reports the error too, unless it is a not-found error.
func (h *Host) Set(c *nl.Conn, n Network) error {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.networks == nil { // h is closed
		return nil
	}
	if err := h.set(c, n); err != nil {
		if !errdefs.IsNotFound(err) { // a container's link may just have gone
			h.failure = err
		}
		return errors.Join(err, h.remove(n.Namespace))
	}
	return nil
}

// set recreates the network's uplink unless it is intact, updates the BPF maps, and attaches the program that adds the
// VXLAN headers to each new port.
func (h *Host) set(c *nl.Conn, n Network) error {
	if nw := h.networks[n.Namespace]; nw == nil || !isUplinkIntact(c, innerUplink) || !isUplinkIntact(h.conn, nw.uplinkName()) {
		if err := h.remove(n.Namespace); err != nil {
			return err
		}
		if err := h.add(c, n); err != nil {
			return err
		}
	}

	nw := h.networks[n.Namespace]
	var added []int
	isRouter := map[Port]bool{}
	for _, port := range n.Ports {
		wasRouter, isKnown := nw.isRouter[port]
		isRouter[port] = wasRouter || (!isKnown && hasForwarded(port.Sandbox))
		if !isKnown {
			added = append(added, port.Index)
		}
	}
	nw.Network = n
	nw.isRouter = isRouter
	return cmp.Or(h.writeEntries(nw), attach(c, nl.FastPathFilter, h.encapsulate(n.VNI, nw.uplink), added...))
}

// isUplinkIntact is false if the namespace was made anew, or another program has changed this end of the uplink.
func isUplinkIntact(c *nl.Conn, name string) bool {
	link, err := c.Link(name)
	if err != nil || !link.Up {
		return false
	}
	filter, _ := c.Filter(link.Index, nl.FastPathFilter)
	return filter != ""
}

// add creates a network's uplink and attaches a program to each end.
func (h *Host) add(c *nl.Conn, n Network) error {
	const anyMTU = 1500 // redirected packets are not measured against it
	name := n.uplinkName()
	nw := &network{Network: n, remote: map[endpointKey]peer{}, local: map[endpointKey]localEntry{}}
	h.networks[n.Namespace] = nw
	if err := h.conn.AddVeth(nl.Veth{Name: name, MTU: anyMTU, PeerName: innerUplink, PeerNS: n.Namespace}); err != nil {
		return err
	}

	var hostErr, networkErr error
	nw.hostUplink, hostErr = setUpUplink(h.conn, name, h.transmit(h.card.Index))
	nw.uplink, networkErr = setUpUplink(c, innerUplink, h.deliver(n.VNI))
	return cmp.Or(hostErr, networkErr)
}

func setUpUplink(c *nl.Conn, name string, program asm.Instructions) (index int, err error) {
	link, err := c.Link(name)
	if err != nil {
		return 0, err
	}

	// With IPv6, the link would send packets of its own.
	err = c.Do(func() error { return nl.SetSysctl("net/ipv6/conf/"+name+"/disable_ipv6", "1") })
	// A kernel without IPv6 lacks the setting.
	if err != nil && !errdefs.IsNotFound(err) {
		return 0, err
	}
	return link.Index, cmp.Or(attach(c, nl.FastPathFilter, program, link.Index), c.SetUp(link.Index))
}

// writeEntries updates the network's endpoints in the BPF maps. Containers that forward packets get no entry, and so
// receive by the usual path. BPF cannot clear the kernel's tunnel flags on a decapsulated packet, and the flags would
// mislead a network card that segments the forwarded packet.
func (h *Host) writeEntries(nw *network) error {
	remote, local := map[endpointKey]peer{}, map[endpointKey]localEntry{}
	nw.peers = map[peer]bool{}
	for _, entry := range nw.Remote {
		if entry.Address.Is4() {
			remote[nw.key(entry.MAC)] = entry.Address.As4()
			nw.peers[entry.Address.As4()] = true
		}
	}
	for port, isRouter := range nw.isRouter {
		delete(remote, nw.key(port.MAC)) // as on the bridge, a local endpoint wins
		if !isRouter {
			local[nw.key(port.MAC)] = localEntry{Uplink: uint32(nw.hostUplink), Port: uint32(port.Index)}
		}
	}
	return errors.Join(update(h.remote, nw.remote, remote), update(h.local, nw.local, local))
}

// Remove returns a network to the usual path.
func (h *Host) Remove(namespace string) error {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.remove(namespace)
}

func (h *Host) remove(namespace string) error {
	nw := h.networks[namespace]
	if nw == nil {
		return nil
	}
	delete(h.networks, namespace)
	err := errors.Join(update(h.remote, nw.remote, nil), update(h.local, nw.local, nil))

	if c, openErr := nl.At(namespace); openErr == nil {
		defer c.Close()
		for port := range nw.isRouter {
			_ = c.RemoveFilter(port.Index, nl.FastPathFilter) // the port may have gone, and the filter does nothing any more
		}
	}
	if uplink, findErr := h.conn.Link(nw.uplinkName()); findErr == nil {
		err = errors.Join(err, h.conn.Delete(uplink.Index))
	}
	return err
}
