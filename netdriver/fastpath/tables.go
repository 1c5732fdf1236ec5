package fastpath

import (
	"cmp"
	"encoding/binary"
	"errors"
	"net"

	"github.com/cilium/ebpf"
	"golang.org/x/sys/unix"

	"github.com/minictl/minictl/netdriver/nl"
)

// The sizes of the tables. An entry takes memory only while it exists.
const (
	maxEndpoints = 1 << 16
	maxPeers     = 1 << 10
)

// tables are the BPF maps that all programs of a host share.
type tables struct {
	remote *ebpf.Map // endpointKey → the IPv4 address of its host
	local  *ebpf.Map // endpointKey → localEntry
	leases *ebpf.Map // a peer's IPv4 address → lease
	routes *ebpf.Map // a peer's IPv4 address → route; only the program learn adds entries
}

// endpointKey is a VNI and a destination MAC, laid out as in a VXLAN packet.
type endpointKey struct {
	VNI [4]byte
	MAC nl.HardwareAddr
}

// wireVNI returns the second word of a VXLAN header, whose last byte is reserved.
func wireVNI(vni uint32) [4]byte { return [4]byte(binary.BigEndian.AppendUint32(nil, vni<<8)) }

// localEntry has the indexes of the links that lead to a container.
type localEntry struct {
	Uplink uint32 // the host's end of the veth pair that leads to the network's namespace
	Port   uint32 // the container's bridge port, in the network's namespace
}

// lease says until when the firewall is assumed to accept the packets of a peer, which is another host. The BPF
// programs bypass the firewall, so the hosts send each other test packets (probes) through it. Each probe that arrives
// renews its sender's lease.
type lease struct {
	Until uint64 // CLOCK_MONOTONIC, in nanoseconds
	MTU   uint32 // of the path to the peer
}

// route is a lease together with the Ethernet addresses that the kernel used for a probe to the peer. The programs
// handle a peer's packets only while its route has not expired.
type route struct {
	Lease lease
	MACs  [2]nl.HardwareAddr // of the next hop, and of this host
}

// The offsets of the fields of localEntry, lease and route, for the BPF programs.
const (
	localUplink, localPort          = 0, 4
	leaseUntil, leaseMTU, routeMACs = 0, 8, 12
)

func newTables() (t tables, err error) {
	create := func(name string, keySize, valueSize int, entries uint32) *ebpf.Map {
		m, createErr := ebpf.NewMap(&ebpf.MapSpec{
			Name: name, Type: ebpf.Hash, KeySize: uint32(keySize), ValueSize: uint32(valueSize), MaxEntries: entries, Flags: unix.BPF_F_NO_PREALLOC,
		})
		err = cmp.Or(err, createErr)
		return m
	}
	t.remote = create("minictl_remote", binary.Size(endpointKey{}), net.IPv4len, maxEndpoints)
	t.local = create("minictl_local", binary.Size(endpointKey{}), binary.Size(localEntry{}), maxEndpoints)
	t.leases = create("minictl_leases", net.IPv4len, binary.Size(lease{}), maxPeers)
	t.routes = create("minictl_routes", net.IPv4len, binary.Size(route{}), maxPeers)
	return t, err
}

func (t tables) close() error {
	return errors.Join(t.remote.Close(), t.local.Close(), t.leases.Close(), t.routes.Close())
}

// update changes a BPF map's entries from have to want, and records each change in have.
func update[K, V comparable](table *ebpf.Map, have, want map[K]V) error {
	for key := range have {
		if _, stays := want[key]; !stays {
			_ = table.Delete(key) // it fails only for a missing entry
			delete(have, key)
		}
	}
	for key, value := range want {
		if old, exists := have[key]; exists && old == value {
			continue
		}
		if err := table.Put(key, value); err != nil {
			return err
		}
		have[key] = value
	}
	return nil
}
