package probe

import (
	"net"
	"net/netip"

	"golang.zx2c4.com/wireguard/conn"
	"golang.zx2c4.com/wireguard/device"
	"golang.zx2c4.com/wireguard/ipc"
	"golang.zx2c4.com/wireguard/tun"
	"golang.zx2c4.com/wireguard/wgctrl"
	"golang.zx2c4.com/wireguard/wgctrl/wgtypes"
)

// WireGuardLink is the link of the hand-made tunnel.
const WireGuardLink = "handwg"

// wireGuard does what `wg set` would for one end of a tunnel. If the kernel has no such link, it first runs an unchanged
// wireguard-go, and does not return.
func wireGuard(first bool, peer string) error {
	const port = 51820
	addr, err := netip.ParseAddr(peer)
	if err != nil {
		return err
	}

	own, other := wgtypes.Key{1: 1}, wgtypes.Key{1: 2}
	if !first {
		own, other = other, own
	}

	ended := make(chan error, 1)
	if _, err := net.InterfaceByName(WireGuardLink); err == nil {
		ended <- nil
	} else if err := startWireGuardGo(ended); err != nil {
		return err
	}

	c, err := wgctrl.New()
	if err != nil {
		return err
	}
	defer c.Close()

	err = c.ConfigureDevice(WireGuardLink, wgtypes.Config{PrivateKey: &own, ListenPort: new(port), Peers: []wgtypes.PeerConfig{{
		PublicKey:  other.PublicKey(),
		Endpoint:   net.UDPAddrFromAddrPort(netip.AddrPortFrom(addr, port)),
		AllowedIPs: []net.IPNet{{IP: net.IPv4zero, Mask: net.CIDRMask(0, 32)}},
	}}})
	if err != nil {
		return err
	}
	return <-ended
}

func startWireGuardGo(ended chan<- error) error {
	link, err := tun.CreateTUN(WireGuardLink, device.DefaultMTU)
	if err != nil {
		return err
	}

	socket, err := ipc.UAPIOpen(WireGuardLink)
	if err != nil {
		return err
	}

	listener, err := net.FileListener(socket)
	if err != nil {
		return err
	}

	dev := device.NewDevice(link, conn.NewDefaultBind(), device.NewLogger(device.LogLevelSilent, ""))
	go func() {
		for {
			c, err := listener.Accept()
			if err != nil {
				ended <- err
				return
			}
			go dev.IpcHandle(c)
		}
	}()
	return nil
}
