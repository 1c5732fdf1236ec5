package survey

import (
	"errors"
	"net/netip"
	"slices"

	"github.com/minictl/minictl/cluster"
	"github.com/minictl/minictl/cluster/data/node"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/monitor/doctor"
	"github.com/minictl/minictl/netdriver/nl"
	"github.com/minictl/minictl/netdriver/paths"
	"github.com/minictl/minictl/netdriver/probe"
)

// Tunnels is this host's data path.
type Tunnels interface {
	// Paths returns the state of WireGuard's tunnel to each other host, or nil if the cluster has none.
	Paths() map[cluster.NodeID]api.Path
	// TunnelNamespace returns where the VXLAN sockets are, or "" while this host sends in clear.
	TunnelNamespace() string
	// VTEP returns where this host sends VXLAN packets for a node at the moment.
	VTEP(n cluster.Node) netip.Addr
	// Refuses reports whether a data path gets no packets, because they would cross the internet in clear.
	Refuses(dataPath netip.Addr) bool
	// TunnelMTU returns the size of the largest VXLAN packet that fits into WireGuard's tunnel, whether or not there is one.
	TunnelMTU() int
	// Fault returns why WireGuard could not be set up, or nil.
	Fault() error
}

// noTunnels is the data path of a witness.
type noTunnels struct{}

func (noTunnels) Paths() map[cluster.NodeID]api.Path { return nil }
func (noTunnels) TunnelNamespace() string            { return "" }
func (noTunnels) VTEP(n cluster.Node) netip.Addr     { return n.DataPath }
func (noTunnels) Refuses(netip.Addr) bool            { return false }
func (noTunnels) TunnelMTU() int                     { return 0 }
func (noTunnels) Fault() error                       { return nil }

// vtep is this host's end of VXLAN. Probes start and end there, so they travel as containers' packets do.
type vtep struct {
	encrypted bool
	namespace string // of the tunnel; empty if there is none
	at        netip.AddrPort
	port      *probe.Port
}

// vtep returns the present end of VXLAN. Inside the tunnel, the route to each path chooses the source address.
func (s *Survey) vtep() vtep {
	self := s.cluster.Self()
	if ns := s.tunnels.TunnelNamespace(); ns != "" || self.Tunnel.Encrypted && !self.Witness {
		return vtep{true, ns, netip.AddrPortFrom(netip.IPv4Unspecified(), self.DataPathPort), &s.tunnelPort}
	}
	return vtep{false, "", netip.AddrPortFrom(self.LocalDataPath(), self.DataPathPort), &s.port}
}

// do runs fn where the VXLAN sockets are.
func (v vtep) do(fn func() error) error {
	switch {
	case !v.encrypted:
		return fn()
	case v.namespace == "":
		return errors.New("it has no tunnel")
	}
	return nl.Enter(v.namespace, fn)
}

func (v vtep) listen(token probe.Token) (w *probe.Watch, err error) {
	err = v.do(func() (err error) {
		w, err = v.port.Listen(v.at, token)
		return err
	})
	return w, err
}

func (v vtep) sender() (s *probe.Sender, err error) {
	err = v.do(func() (err error) {
		s, err = v.port.Sender(v.at)
		return err
	})
	return s, err
}

// send sends VXLAN probes, and reports whether this host's firewall dropped them all.
func (v vtep) send(to netip.AddrPort, token probe.Token, sizes []int) (blocked bool) {
	var left []bool
	err := v.do(func() (err error) {
		left, err = probe.Send(v.at.Addr(), to, token, sizes)
		return err
	})
	return err == nil && !slices.Contains(left, true)
}

// measure fills in what the daemon's continual probes say of the path.
func (t *prober) measure() {
	w := t.path
	if t.self.Witness || t.to.Witness {
		return
	}

	tunnel, has := t.s.tunnels.Paths()[t.to.ID]
	if w.WireGuard = has && t.peer.WireGuard.IsValid(); !w.WireGuard {
		echo := t.s.cluster.Echo(t.to.ID)
		w.Measured = api.Path{RoundTrip: echo.RoundTrip, Loss: echo.Loss}
		return
	}

	w.Measured = tunnel
}

// lacksRelay reports whether this host and another only dial out, and no live host can relay between them.
func (s *Survey) lacksRelay(to cluster.Member) bool {
	return s.cluster.Self().DialOut && to.DialOut && !slices.ContainsFunc(node.PacketRelays(s.cluster.Members()), cluster.Member.Alive)
}

// knock sends a probe to the peer's WireGuard port. It holds nothing but its token, and WireGuard ignores it.
func (t *prober) knock() {
	left, err := probe.Send(t.s.cluster.Self().LocalDataPath(), t.to.TunnelAddr(), t.token, []int{0})
	t.path.Knock.BlockedOut = err == nil && !left[0]
}

// wireGuardOverhead4 is what WireGuard adds to a packet over IPv4, in bytes. The cluster always leaves room for IPv6.
const wireGuardOverhead4 = 60

// toUnderlay converts the sizes that were measured inside the tunnel to those on the wire.
func toUnderlay(w *doctor.Path, six bool) {
	overhead := wireGuardOverhead4
	if six || w.PathMTU >= w.MTU {
		overhead = paths.Overhead
	}

	w.MTU += paths.Overhead
	if w.PathMTU > 0 {
		w.PathMTU += overhead
	}
}
