package endpoints

import (
	"cmp"
	"context"
	"crypto/rand"
	"net"
	"net/netip"
	"slices"
	"sync"

	"github.com/minictl/minictl/cluster"
	"github.com/minictl/minictl/cmd/internal/api/apierror"
	"github.com/minictl/minictl/cmd/internal/api/exitcode"
	"github.com/minictl/minictl/cmd/internal/host/network/announce"
	"github.com/minictl/minictl/cmd/internal/host/network/catalog"
	"github.com/minictl/minictl/cmd/internal/host/state"
	"github.com/minictl/minictl/cmd/internal/host/state/inventory"
	"github.com/minictl/minictl/cmd/internal/pkg/undo"
	"github.com/minictl/minictl/netdriver"
	"github.com/minictl/minictl/netdriver/ipam"
	"github.com/minictl/minictl/runtime/container"
)

// A bridge and an overlay have one forwarding row for each MAC, so two endpoints that share one would take each other's frames.

// Cluster knows this host and the other members.
type Cluster interface {
	Self() cluster.Node
	Members() []cluster.Member
}

// Records holds the endpoint records of all hosts.
type Records interface {
	Records(network string) []cluster.Owned
}

// macClaims are the endpoints that have a MAC, and are not in their container's status yet.
type macClaims struct {
	mu      sync.Mutex
	pending []inventory.Attachment
}

func (m *macClaims) drop(endpoints ...state.Endpoint) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.pending = slices.DeleteFunc(m.pending, func(a inventory.Attachment) bool {
		return slices.ContainsFunc(endpoints, func(ep state.Endpoint) bool { return ep.ID == a.Endpoint.ID })
	})
}

// claimMAC reserves an endpoint's MAC on a network, and fails if the MAC is in use. An endpoint without a MAC gets one
// derived from its IP address or, if that is in use, a random one. The claim lasts until u runs or the caller drops it.
func (e *Endpoints) claimMAC(n *catalog.Network, spec *container.Spec, ep *state.Endpoint, u *undo.Steps) error {
	e.macs.mu.Lock()
	defer e.macs.mu.Unlock()

	chosen := ep.MAC != ""
	if !chosen {
		ep.MAC = ipam.MAC(firstAddress(*ep)).String()
	}

	switch holder := cmp.Or(e.localHolder(n, spec.ID, *ep), e.remoteHolder(n, *ep)); {
	case holder != "" && chosen:
		return macInUse(n, *ep, holder)
	case holder != "":
		mac := net.HardwareAddr{0x02, 0x43, 0, 0, 0, 0} // locally administered, and distinct from derived MACs
		rand.Read(mac[2:])
		ep.MAC = mac.String()
	}

	claim := *ep
	e.macs.pending = append(e.macs.pending, inventory.Attachment{ContainerID: spec.ID, Name: spec.Name, Endpoint: claim})
	u.Add(func(context.Context) { e.macs.drop(claim) })
	return nil
}

// localHolder describes the gateway or other local container that has an endpoint's MAC, or returns "". e.macs.mu must
// be held.
func (e *Endpoints) localHolder(n *catalog.Network, containerID string, ep state.Endpoint) string {
	isGateways := func(s netdriver.Subnet) bool { return ipam.MAC(s.Gateway).String() == ep.MAC }
	if (n.Driver == netdriver.TypeOverlay || n.Driver == netdriver.TypeBridge) && slices.ContainsFunc(n.Subnets, isGateways) {
		return "its gateway"
	}

	for _, a := range slices.Concat(e.macs.pending, e.cfg.Containers.EndpointsOn(n.ID)) {
		if a.Endpoint.NetworkID == n.ID && a.Endpoint.MAC == ep.MAC && a.ContainerID != containerID {
			return "container " + a.Name
		}
	}
	return ""
}

// remoteHolder describes the container on another live host that has an endpoint's MAC, or returns "". A record with
// the endpoint's IP address is ignored: the endpoint holds the lease, so that record is about to be removed.
func (e *Endpoints) remoteHolder(n *catalog.Network, ep state.Endpoint) string {
	if !n.Global() {
		return ""
	}

	self := e.cfg.Cluster.Self().ID
	for _, r := range e.cfg.Records.Records(n.ID) {
		onOtherLiveHost := r.Alive && !r.Awaited && r.Owner != self
		if r.MAC == ep.MAC && onOtherLiveHost && cmp.Or(r.Address, r.Address6) != firstAddress(ep) {
			return "container " + r.Name + " on " + cluster.NameOf(e.cfg.Cluster.Members(), string(r.Owner))
		}
	}
	return ""
}

// withUserMAC returns the new endpoints with a user-specified MAC, which may have been chosen on another host too.
func withUserMAC(spec *container.Spec, fresh []state.Endpoint) []state.Endpoint {
	return slices.DeleteFunc(slices.Clone(fresh), func(ep state.Endpoint) bool {
		set := spec.Networks[ep.Key]
		return set == nil || len(set.MacAddress) == 0
	})
}

// recheckMACs finds a container that has taken the same MAC on another host at the same moment. The endpoints must be published, so
// that at least one of the hosts sees the other's.
func (e *Endpoints) recheckMACs(ctx context.Context, endpoints []state.Endpoint) error {
	for _, ep := range endpoints {
		n := e.cfg.Networks.Reader.NetworkOf(ctx, ep)
		if holder := e.remoteHolder(n, ep); holder != "" {
			return macInUse(n, ep, holder)
		}
	}
	return nil
}

// publishAndRecheckMACs publishes the new endpoints with a user-specified MAC, and checks them for duplicates. It runs
// before the part of a change that cannot be undone.
func (ch *change) publishAndRecheckMACs(ctx context.Context) error {
	pub, chosen := ch.e.cfg.Announcer, withUserMAC(&ch.spec, ch.created)
	records := pub.Records(&ch.spec, chosen, ch.c.Status().Serves)
	ch.undo.Add(func(ctx context.Context) { pub.Publish(ctx, nil, announce.IDs(records)) })

	pub.Publish(ctx, records, nil)
	return ch.e.recheckMACs(ctx, chosen)
}

func macInUse(n *catalog.Network, ep state.Endpoint, holder string) error {
	return exitcode.NotCommand(apierror.Forbidden("MAC address already in use: %s on network %s is held by %s; choose another --mac-address",
		ep.MAC, n.Name, holder))
}

func firstAddress(ep state.Endpoint) netip.Addr { return cmp.Or(ep.Address.Addr(), ep.Address6.Addr()) }
