package survey

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/netip"
	"path/filepath"
	"slices"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/types/network"

	"github.com/minictl/minictl/cmd/internal/doctor"
	"github.com/minictl/minictl/netdriver/nl"
)

// attemptRequest has a host send from one of its containers to another, on a network that both are on.
type attemptRequest struct {
	From string      `json:"from"`
	To   string      `json:"to"`
	At   doctor.Plug `json:"at"`   // of the second
	Port uint16      `json:"port"` // 0: none
	Host netip.Addr  `json:"host"` // where tunnels lead to it; invalid: it is on the same host
}

func (s *Survey) serveAttempt(ctx context.Context, request json.RawMessage) (io.ReadCloser, error) {
	var req attemptRequest
	if err := s.read(request, &req); err != nil {
		return nil, err
	}
	from, sandbox, err := s.box(ctx, req.From)
	if err != nil {
		return nil, err
	}
	if !slices.ContainsFunc(from.Plugs, func(p doctor.Plug) bool { return p.ID == req.At.ID }) || !s.covers(ctx, req.At) {
		return nil, fmt.Errorf("%s is on no network with %s: %w", req.From, req.At.Addr, errdefs.ErrPermissionDenied)
	}
	return answer(ctx, func(ctx context.Context, say func(any) error) error { return say(attempt(ctx, sandbox, req)) }), nil
}

// covers tells whether an address belongs to its network.
func (s *Survey) covers(ctx context.Context, p doctor.Plug) bool {
	n, err := s.parts().boxes.NetworkInspect(ctx, p.ID, "", false)
	return err == nil && slices.ContainsFunc(n.IPAM.Config, func(c network.IPAMConfig) bool { return c.Subnet.Contains(p.Addr) })
}

// attempt does in a sandbox what a program in the container would.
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

	a.Found, _ = r.LookupNetIP(ctx, family, req.To+".") // none says it all
	for i := range a.Found {
		a.Found[i] = a.Found[i].Unmap()
	}

	_ = nl.Enter(sandbox, func() error {
		a.Pings = len(echoes(ctx, netip.Addr{}, req.At.Addr, []int{0})) > 0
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

// Where the overlay driver keeps a network: `ip netns` lists it, and `bridge -n` shows its rows.
const (
	namespaces = "/run/netns"
	tunnel     = "vxlan0"
)

// wrongRow says what is wrong with the kernel's rows that lead to a container of another host; "": nothing.
func wrongRow(req attemptRequest) string {
	c, err := nl.At(filepath.Join(namespaces, "1-"+req.At.ID[:min(10, len(req.At.ID))]))
	if err != nil {
		return ""
	}
	defer c.Close()

	l, err := c.Link(tunnel)
	if err != nil {
		return "the network's tunnel is gone"
	}

	neighbours, err := c.Neighbours(l.Index)
	if err != nil {
		return ""
	}

	i := slices.IndexFunc(neighbours, func(r nl.Row) bool { return r.Address == req.At.Addr && r.Permanent })
	if i < 0 {
		return fmt.Sprintf("the neighbour row of %s is gone", req.At.Addr)
	}

	forwarding, err := c.FDB(l.Index)
	if err != nil {
		return ""
	}

	j := slices.IndexFunc(forwarding, func(r nl.Row) bool { return r.MAC == neighbours[i].MAC })
	switch {
	case j < 0:
		return fmt.Sprintf("the forwarding row of %s is gone", neighbours[i].MAC)
	case forwarding[j].Address != req.Host:
		return fmt.Sprintf("the forwarding row of %s leads to %s, not to %s", neighbours[i].MAC, forwarding[j].Address, req.Host)
	}
	return ""
}
