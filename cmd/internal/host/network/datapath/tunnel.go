package datapath

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"net/netip"
	"slices"
	"sync"

	"github.com/minictl/minictl/cluster"
	"github.com/minictl/minictl/cluster/data/node"
	"github.com/minictl/minictl/cluster/feature/encryption"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/netdriver"
	"github.com/minictl/minictl/netdriver/paths"
	"github.com/minictl/minictl/netdriver/wireguard"
)

// Keys is the cluster's agreement on encryption.
type Keys interface{ Keys() encryption.Keys }

// Device is this host's WireGuard device.
type Device interface {
	paths.Device
	Status() (wireguard.Status, error)
}

// Guard filters packets inside the tunnel.
type Guard interface {
	GuardTunnel(ctx context.Context, namespace string, udpPort uint16) error
	RepairTunnel(ctx context.Context) (diff string, err error)
}

// TunnelConfig holds the dependencies of a [Tunnel].
type TunnelConfig struct {
	Log     *slog.Logger
	Cluster Cluster
	Keys    Keys
	Device  Device // nil on a witness
	Guard   Guard
	File    string // see paths.Config

	// Repaired counts things of a kind, nft or link, that another program had changed.
	Repaired func(kind string, n int, found string)
}

// Tunnel is this host's WireGuard tunnel to the others, and knows which way packets for a host take. While the cluster is not
// encrypted there is none.
type Tunnel struct {
	cfg   TunnelConfig
	paths *paths.Paths

	op    sync.Mutex  // held while the device changes
	spec  *paths.Spec // nil: there is to be no device
	clean bool        // there is none

	mu    sync.Mutex
	state tunnelState
}

// tunnelState is what the last change of the device has left.
type tunnelState struct {
	wanted    bool
	encrypted bool
	withheld  bool   // see encryption.Keys
	namespace string // empty until it exists and is guarded
	made      int    // how often it was made anew
	mtu       int    // of the paths between hosts
	userspace bool
	fault     error

	privateOnly bool // see encryption.Keys
}

// NewTunnel returns the Tunnel of a host. It does not touch the kernel.
func NewTunnel(cfg TunnelConfig) *Tunnel {
	return &Tunnel{cfg: cfg, paths: paths.New(paths.Config{Log: cfg.Log, Device: cfg.Device, File: cfg.File})}
}

// apply makes the device match the members and their keys. A failure is kept for Fault, because it must not stop what
// follows: the overlays then have no way to other hosts.
func (t *Tunnel) apply(ctx context.Context) tunnelState {
	t.op.Lock()
	defer t.op.Unlock()

	keys, self, members := t.cfg.Keys.Keys(), t.cfg.Cluster.Self(), t.cfg.Cluster.Members()
	mtu := cmp.Or(pathMTU(self.MTU, members), defaultMTU)
	mtu = min(mtu, cmp.Or(keys.MTU, natMTU(members), mtu))

	t.spec = nil
	if keys.Ready {
		t.spec = new(tunnelSpec(self, members, keys, mtu))
	}

	now := t.current()
	now.wanted, now.encrypted, now.withheld, now.mtu = keys.Ready, keys.Encrypted, keys.Withheld, mtu
	now.privateOnly = keys.PrivateOnly
	return t.ensure(ctx, now)
}

// defaultMTU is assumed until an interface has told its own.
const defaultMTU = 1500

// natMTU returns the internet's MTU if a host is behind NAT, where a cloud's jumbo frames end, and otherwise 0.
func natMTU(members []cluster.Member) (mtu int) {
	for _, m := range cluster.Hosts(members) {
		if m.DataPathBind.IsValid() || m.DialOut {
			mtu = defaultMTU
		}
	}
	return mtu
}

// repair undoes outside changes.
func (t *Tunnel) repair(ctx context.Context) {
	t.op.Lock()
	defer t.op.Unlock()

	if t.ensure(ctx, t.current()).namespace == "" {
		return
	}

	diff, err := t.cfg.Guard.RepairTunnel(ctx)
	if diff != "" {
		t.cfg.Repaired("nft", 1, "inside the tunnel, "+diff)
		t.cfg.Log.Warn("repaired the packet rules inside the tunnel: another program has changed them", "found", diff)
	}
	if err != nil && ctx.Err() == nil {
		t.cfg.Log.Error("cannot check the packet rules inside the tunnel, will retry", "err", err)
	}
}

// ensure implements apply and repair. Callers hold op.
func (t *Tunnel) ensure(ctx context.Context, now tunnelState) tunnelState {
	was := now

	switch {
	case t.cfg.Device == nil:
	case t.spec != nil:
		t.clean = false
		t.setUp(ctx, &now)
	case !t.clean:
		now.namespace, now.userspace = "", false
		now.fault = errors.Join(t.cfg.Guard.GuardTunnel(ctx, "", 0), t.paths.Clear(ctx))
		t.clean = now.fault == nil
	}

	if now.fault != nil && ctx.Err() == nil && (was.fault == nil || was.fault.Error() != now.fault.Error()) {
		t.cfg.Log.Error("cannot set up the tunnel to other hosts, will retry", "err", now.fault)
	}
	if now.userspace && !was.userspace {
		t.cfg.Log.Warn("this kernel has no WireGuard, so wireguard-go encrypts in its place, which is several times slower")
	}

	t.mu.Lock()
	defer t.mu.Unlock()

	t.state = now

	return now
}

// setUp sets the device, and guards its namespace if that is a new one.
func (t *Tunnel) setUp(ctx context.Context, now *tunnelState) {
	changes, err := t.paths.Set(ctx, *t.spec)
	if changes.Repaired > 0 {
		t.cfg.Repaired("link", changes.Repaired, "the tunnel to other hosts was changed")
		t.cfg.Log.Warn("repaired the tunnel to other hosts: another program has changed it", "count", changes.Repaired)
	}

	// A device that fails leaves the overlays in its namespace, where their packets have nowhere to go.
	fresh := changes.Namespace || now.namespace == ""
	if fresh {
		now.namespace = ""
		if err == nil {
			err = t.cfg.Guard.GuardTunnel(ctx, t.cfg.Device.Namespace(), t.cfg.Cluster.Self().DataPathPort)
		}
		if err == nil {
			now.namespace, now.made = t.cfg.Device.Namespace(), now.made+1
		}
	}

	if err == nil && (fresh || changes.Repaired > 0) {
		var status wireguard.Status
		status, err = t.cfg.Device.Status()
		now.userspace = status.Userspace
	}

	now.fault = err
}

func (t *Tunnel) current() tunnelState {
	t.mu.Lock()
	defer t.mu.Unlock()

	return t.state
}

// refuses reports whether no packet may go to or come from a host's address, because it would be plain text on the internet.
func (s tunnelState) refuses(dataPath netip.Addr) bool { return s.privateOnly && api.Public(dataPath) }

// Refuses reports whether this host exchanges no containers' packets with a data path. The data path may be its own.
func (t *Tunnel) Refuses(dataPath netip.Addr) bool { return t.current().refuses(dataPath) }

// dataPath returns the overlays' end of the path to other hosts.
func (s tunnelState) dataPath(self cluster.Node) netdriver.DataPath {
	switch {
	case !s.encrypted && s.withheld, s.refuses(self.DataPath):
		return netdriver.DataPath{MTU: s.mtu}
	case !s.encrypted:
		return netdriver.DataPath{Addr: self.LocalDataPath(), Port: self.DataPathPort, MTU: s.mtu}
	case s.namespace == "":
		return netdriver.DataPath{MTU: s.mtu - paths.Overhead}
	}

	return netdriver.DataPath{Addr: netip.IPv4Unspecified(), Port: self.DataPathPort, MTU: s.mtu - paths.Overhead, Namespace: s.namespace}
}

// tunnelSpec returns the tunnels to the members that have a key.
func tunnelSpec(self cluster.Node, members []cluster.Member, keys encryption.Keys, mtu int) paths.Spec {
	s := paths.Spec{
		PrivateKey: keys.Private, Port: self.LocalTunnelAddr().Port(), MTU: mtu,
		Self: paths.Host{ID: string(self.ID), Number: self.ID.Number()},
	}

	for _, m := range node.PacketRelays(members) {
		s.Relays = append(s.Relays, string(m.ID))
	}

	// Of two peers with one key or number, the first is kept. Managers precede workers, who write their own dates.
	members = cluster.Hosts(members)
	slices.SortFunc(members, func(a, b cluster.Member) int {
		return cmp.Or(cmp.Compare(rank(a), rank(b)), a.Joined.Compare(b.Joined), cmp.Compare(a.ID, b.ID))
	})

	for _, m := range members {
		if key, ok := keys.Public[m.ID]; ok {
			s.Peers = append(s.Peers, paths.Host{ID: string(m.ID), Number: m.ID.Number(), Key: key, Endpoints: endpoints(self, m.Node)})
		}
	}

	return s
}

func rank(m cluster.Member) int {
	if m.IsWorker() {
		return 1
	}

	return 0
}

// endpoints returns where self may find a peer. The address on the peer's own LAN is tried only if self may be on it too,
// behind a router that does not lead back inside.
func endpoints(self, peer cluster.Node) []netip.AddrPort {
	near := netip.PrefixFrom(self.LocalDataPath(), 16).Contains(peer.LocalDataPath())

	switch {
	case peer.DialOut && !self.DialOut:
		return nil
	case peer.DialOut:
		return []netip.AddrPort{peer.LocalTunnelAddr()}
	case near && (self.DialOut || self.DataPath == peer.DataPath):
		return slices.Compact([]netip.AddrPort{peer.TunnelAddr(), peer.LocalTunnelAddr()})
	}

	return []netip.AddrPort{peer.TunnelAddr()}
}

// VTEP returns where this host sends VXLAN packets for a node at the moment.
func (t *Tunnel) VTEP(n cluster.Node) netip.Addr {
	if !t.current().encrypted {
		return n.DataPath
	}

	return t.Address(n.ID)
}

// Address returns where a node is reached inside the tunnel at the moment.
func (t *Tunnel) Address(id cluster.NodeID) netip.Addr {
	return t.paths.Address(string(id), id.Number())
}

// TunnelNamespace returns the namespace of the overlays' UDP sockets, or "" if that is the host's.
func (t *Tunnel) TunnelNamespace() string {
	if now := t.current(); now.encrypted {
		return now.namespace
	}

	return ""
}

// TunnelMTU returns the size of the largest IP packet that the tunnel takes, in bytes.
func (t *Tunnel) TunnelMTU() int { return t.current().mtu - paths.Overhead }

// Fault returns why the tunnel is not as it should be, or nil. [DataPath.Apply] does not, so that a daemon starts without one.
func (t *Tunnel) Fault() error { return t.current().fault }

// Paths returns the paths through the tunnel to the other hosts, or nil while there is no tunnel.
func (t *Tunnel) Paths() map[cluster.NodeID]api.Path {
	now := t.current()
	if !now.wanted && !now.encrypted {
		return nil
	}

	self, members, known := t.cfg.Cluster.Self().ID, t.cfg.Cluster.Members(), t.paths.All()
	out := map[cluster.NodeID]api.Path{}
	for _, m := range cluster.Hosts(members) {
		if p := known[string(m.ID)]; m.ID != self {
			out[m.ID] = api.Path{
				Encrypted: now.encrypted, Down: !p.Works, Relay: cluster.NameOf(members, p.Relay), RoundTrip: p.RoundTrip, Loss: p.Loss,
			}
		}
	}

	return out
}

// Answers reports whether a host's kernel answers through the tunnel. known is false if there is none to it.
func (t *Tunnel) Answers(id cluster.NodeID) (answers, known bool) {
	p, known := t.paths.All()[string(id)]

	return p.Works, known
}

// Report implements encryption.Tunnel.
func (t *Tunnel) Report() encryption.Report {
	now := t.current()

	r := encryption.Report{Userspace: now.userspace}
	if now.fault != nil {
		r.Fault = now.fault.Error()
	}

	for id, p := range t.Paths() {
		if !p.Down {
			r.Reached = append(r.Reached, id)
		}
	}

	return r
}
