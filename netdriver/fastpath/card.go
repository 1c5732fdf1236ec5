package fastpath

import (
	"errors"
	"fmt"
	"unsafe"

	"github.com/cilium/ebpf/features"
	"golang.org/x/sys/unix"

	"github.com/minictl/minictl/netdriver"
	"github.com/minictl/minictl/netdriver/nl"
)

// OldestLinux is 5.13, as a LINUX_VERSION_CODE. On older kernels bpf_skb_adjust_room cannot add an Ethernet header, and
// the failure shows only at run time.
const OldestLinux = 5<<16 | 13<<8

// findCard returns the network card: the host interface with the address of the data path, which is this host's end of
// the VXLAN tunnels. An error says why the fast path, which forwards the tunnels' packets with BPF, cannot be used.
func findCard(c *nl.Conn, path netdriver.DataPath) (nl.Link, error) {
	switch {
	case path.Namespace != "": // only encrypted tunnels start in a namespace of their own
		return nl.Link{}, errors.New("the cluster is encrypted")
	case !path.Addr.Unmap().Is4():
		return nl.Link{}, errors.New("its data path has no IPv4 address")
	}

	if version, err := features.LinuxVersionCode(); err != nil || version < OldestLinux {
		return nl.Link{}, errors.New("it needs Linux 5.13 or newer")
	}

	card, err := c.LinkWith(path.Addr.Unmap())
	if err != nil {
		return card, err
	}
	if _, isEthernet := nl.MAC(card.MAC); !isEthernet {
		return card, fmt.Errorf("%s is no Ethernet interface", card.Name)
	}

	if c.HasIngressQdisc(card.Index) {
		return card, fmt.Errorf("%s has a qdisc of the kind ingress, where clsact is needed", card.Name)
	}

	// The fast path needs GRO on the interface, because it bypasses the VXLAN device, which otherwise merges TCP
	// segments. A veth never splits segments.
	if card.Kind != "veth" && !mergesSegments(card.Name) {
		return card, fmt.Errorf("TCP would be slower until you run ethtool -K %s gro on", card.Name)
	}
	return card, nil
}

// mergesSegments reports whether an interface has generic receive offload on.
func mergesSegments(name string) bool {
	socket, err := unix.Socket(unix.AF_INET, unix.SOCK_DGRAM|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return false
	}
	defer unix.Close(socket)

	type ethtoolValue struct{ command, data uint32 }
	request := struct { // struct ifreq
		name  [unix.IFNAMSIZ]byte
		value *ethtoolValue
		_     [16]byte
	}{value: &ethtoolValue{command: unix.ETHTOOL_GGRO}}
	copy(request.name[:], name)

	_, _, errno := unix.Syscall(unix.SYS_IOCTL, uintptr(socket), unix.SIOCETHTOOL, uintptr(unsafe.Pointer(&request)))
	return errno == 0 && request.value.data != 0
}

// detachCard removes our filters from an interface, and then the clsact qdisc if we used it and it is now empty.
func detachCard(c *nl.Conn, index int) error {
	ours, _ := c.Filter(index, nl.TunnelInFilter)
	err := errors.Join(c.RemoveFilter(index, nl.TunnelInFilter), c.RemoveFilter(index, nl.TunnelOutFilter))
	if err != nil || ours == "" {
		return err
	}
	return c.RemoveEmptyClsact(index)
}
