package survey

import (
	"context"
	"fmt"
	"net"
	"net/netip"
	"path/filepath"
	"slices"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/types/network"

	"github.com/minictl/minictl/cluster"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/monitor/doctor"
	"github.com/minictl/minictl/netdriver/nl"
)

// attemptRequest asks a host to probe from one of its containers to another container on the same network.
type attemptRequest struct {
	From string          `json:"from"`
	To   string          `json:"to"`
	At   doctor.Endpoint `json:"at"`   // the destination's endpoint
	Port uint16          `json:"port"` // 0: none
	Host netip.Addr      `json:"host"` // VTEP of the destination; invalid if it is on the same host
	// Node is the destination's host. Only the source's host knows which of its addresses it sends to.
	Node string `json:"node,omitempty"`
}

func (s *Survey) serveAttempt(ctx context.Context, req attemptRequest) (doctor.Attempt, error) {
	from, sandbox, err := s.inspect(ctx, req.From)
	if err != nil {
		return doctor.Attempt{}, err
	}

	to := s.member(req.Node)
	n, err := s.containers.NetworkInspect(ctx, req.At.ID, "", false)
	i := slices.IndexFunc(from.Endpoints, func(p doctor.Endpoint) bool { return p.ID == req.At.ID })
	if err != nil || i < 0 || !s.covers(n, from.Endpoints[i], req.At.Addr, to.ID) {
		return doctor.Attempt{}, fmt.Errorf("%s is on no network with %s: %w", req.From, req.At.Addr, errdefs.ErrPermissionDenied)
	}

	if to.ID != "" {
		if !from.Endpoints[i].Global && holds(n, req.At.Addr) {
			return doctor.Attempt{Twin: true}, nil // it would answer in the other's place
		}
		req.Host = s.tunnels.VTEP(to.Node)
	}

	a := attempt(ctx, sandbox, req)
	if !a.Pings && !req.Host.IsValid() {
		a.Bridged = s.bridgedObstacle(ctx, req.At.Addr)
	}
	return a, nil
}

// bridgedObstacle returns the first firewall chain that drops traffic within the bridge of addr, if any.
func (s *Survey) bridgedObstacle(ctx context.Context, addr netip.Addr) doctor.Obstacle {
	blocks, err := s.rules.BridgedBlocks(ctx, addr)
	if err != nil {
		s.log.Debug("read the packet rules", "err", err)
	}
	if len(blocks) == 0 {
		return doctor.Obstacle{}
	}

	b := blocks[0]
	chain := doctor.Refusal{Firewall: b.Owner, Family: b.Family, Table: b.Table, Chain: b.Chain}
	return doctor.Obstacle{Cause: chain.String(), Cure: b.Help(), Undo: b.Undo()}
}

// covers reports whether an address of a host's container is on n, the network of from. A plugin need not tell its subnets: then a
// manager is believed, and a worker as far as it has announced the address.
func (s *Survey) covers(n api.NetworkInspect, from doctor.Endpoint, a netip.Addr, host cluster.NodeID) bool {
	if slices.ContainsFunc(n.IPAM.Config, func(c network.IPAMConfig) bool { return c.Subnet.Contains(a) }) {
		return true
	}

	_, worker := s.worker(host)
	announces := func(r cluster.Owned) bool { return r.Owner == host && (r.Address == a || r.Address6 == a) }
	return from.Plugin != "" && (!worker || slices.ContainsFunc(s.containers.Records(from.Key), announces))
}

// holds reports whether one of a network's containers has an address.
func holds(n api.NetworkInspect, a netip.Addr) bool {
	for _, c := range n.Containers {
		if a.IsValid() && (c.IPv4Address.Addr() == a || c.IPv6Address.Addr() == a) {
			return true
		}
	}
	return false
}

// attempt resolves, pings and connects from inside a sandbox, as a program in the container would.
func attempt(ctx context.Context, sandbox string, req attemptRequest) (a doctor.Attempt) {
	ctx, cancel := context.WithTimeout(ctx, callTime)
	defer cancel()

	r := net.Resolver{PreferGo: true, Dial: func(ctx context.Context, network, _ string) (c net.Conn, err error) {
		err = nl.Enter(sandbox, func() (err error) {
			c, err = new(net.Dialer).DialContext(ctx, network, resolver+":53")
			return err
		})
		return c, err
	}}

	family := "ip4"
	if req.At.Addr.Is6() {
		family = "ip6"
	}

	if !req.At.Unnamed {
		a.Found, _ = r.LookupNetIP(ctx, family, req.To+".") // an empty result is the finding
	}
	for i := range a.Found {
		a.Found[i] = a.Found[i].Unmap()
	}

	_ = nl.Enter(sandbox, func() error {
		a.Pings = len(ping(ctx, netip.Addr{}, req.At.Addr, []int{0})) > 0
		if req.Port != 0 {
			a.Contact = contact(ctx, netip.Addr{}, netip.AddrPortFrom(req.At.Addr, req.Port))
		}
		return nil
	})
	if !a.Pings && req.Host.IsValid() {
		a.Row = wrongRow(req)
	}
	return a
}

// The directory of the overlay driver's namespaces, and the VXLAN device in each.
const (
	namespaces = "/run/netns"
	tunnel     = "vxlan0"
)

// wrongRow describes what is wrong with the neighbour and FDB entries for a remote container, or returns "".
func wrongRow(req attemptRequest) string {
	c, err := nl.At(filepath.Join(namespaces, "1-"+req.At.ID[:min(10, len(req.At.ID))]))
	if err != nil {
		return ""
	}
	defer c.Close()

	l, err := c.Link(tunnel)
	if err != nil {
		return "the network's VXLAN device is missing"
	}

	neighbours, err := c.Neighbours(l.Index)
	if err != nil {
		return ""
	}

	i := slices.IndexFunc(neighbours, func(r nl.Entry) bool { return r.Address == req.At.Addr && r.Permanent })
	if i < 0 {
		return fmt.Sprintf("the neighbour entry for %s is missing", req.At.Addr)
	}

	forwarding, err := c.FDB(l.Index)
	if err != nil {
		return ""
	}

	j := slices.IndexFunc(forwarding, func(r nl.Entry) bool { return r.MAC == neighbours[i].MAC })
	switch {
	case j < 0:
		return fmt.Sprintf("the FDB entry for %s is missing", neighbours[i].MAC)
	case forwarding[j].Address != req.Host:
		return fmt.Sprintf("the FDB entry for %s points to %s instead of %s", neighbours[i].MAC, forwarding[j].Address, req.Host)
	}
	return ""
}
