package survey

import (
	"cmp"
	"context"
	"net"
	"net/netip"
	"slices"
	"sync"
	"time"

	"github.com/minictl/minictl/cluster"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/edge/supervisor"
	"github.com/minictl/minictl/cmd/internal/edge/wire"
	"github.com/minictl/minictl/cmd/internal/monitor/doctor"
	"github.com/minictl/minictl/cmd/internal/pkg/plural"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/netdriver/firewall"
)

// Edge knows the routes, and this host's proxy.
type Edge interface {
	State() supervisor.State
	Settings(ctx context.Context) (object.Edge, error)
	Routes(ctx context.Context) ([]api.RouteStatus, error)
	ProbeRoute(ctx context.Context, route api.RouteStatus, timeout time.Duration) []api.ReplicaProbe
}

// SetEdge adds routes to what is examined. Call it before the Survey is used.
func (s *Survey) SetEdge(e Edge) { s.edge = e }

// proxyRequest asks a host about its proxy, and what that has of one route.
type proxyRequest struct {
	Host string `json:"host,omitempty"`
	Path string `json:"path,omitempty"`
}

func (s *Survey) serveProxy(ctx context.Context, req proxyRequest) (doctor.Proxy, error) {
	p := doctor.Proxy{Addrs: ownAddresses()}
	if s.edge == nil {
		return p, nil
	}

	st := s.edge.State()
	p.Wanted, p.Running, p.Starting, p.Error, p.Serial = st.Wanted, st.Running, st.Starting, st.Error, st.Serials[req.Host]
	p.Routed = slices.ContainsFunc(st.Routes, func(r wire.Route) bool { return r.Host == req.Host && r.Path == req.Path })
	if p.Wanted {
		p.Refusals = s.closedToVisitors(ctx, s.visitors(ctx, st, p.Addrs))
	}
	return p, nil
}

// visitors returns addresses that stand for a site's clients. A firewall may well admit only a load balancer or, unless a public CA must
// get through, the LAN.
func (s *Survey) visitors(ctx context.Context, st supervisor.State, own []netip.Addr) []netip.Addr {
	out := []netip.Addr{netip.MustParseAddr("192.0.2.1")}
	if slices.ContainsFunc(own, func(a netip.Addr) bool { return a.Is6() && api.Public(a) }) {
		out = append(out, netip.MustParseAddr("2001:db8:ffff::1"))
	}

	settings, _ := s.edge.Settings(ctx) // without them, a rule for a load balancer is overlooked
	for _, text := range settings.TrustedProxies {
		if p, err := netip.ParsePrefix(text); err == nil && (p.Addr().Is4() || len(out) > 1 && out[1].Is6()) {
			out = append(out, p.Addr())
		}
	}

	if st.Running && !slices.ContainsFunc(st.Routes, func(r wire.Route) bool { return r.ACME }) {
		out = append(out, slices.DeleteFunc(slices.Clone(own), func(a netip.Addr) bool { return !a.Is4() || api.Public(a) })...)
	}
	return out
}

// closedToVisitors returns the chains that close port 80 or 443 to all visitors of an address family.
func (s *Survey) closedToVisitors(ctx context.Context, visitors []netip.Addr) (out []doctor.Refusal) {
	for _, other := range []func(netip.Addr) bool{netip.Addr.Is6, netip.Addr.Is4} {
		from := slices.DeleteFunc(slices.Clone(visitors), other)
		found, err := s.rules.Refusals(ctx, from, []firewall.Wanted{{TCP: true, Port: 80}, {TCP: true, Port: 443}})
		if err != nil {
			s.log.Debug("read the packet rules", "err", err)
		}

		for _, r := range found {
			if !r.Out && len(r.Hosts) == len(from) {
				out = append(out, refusal(r))
			}
		}
	}
	return out
}

// ownAddresses returns those of this host's interfaces that a DNS record could have.
func ownAddresses() (out []netip.Addr) {
	all, _ := net.InterfaceAddrs() // the cluster's record has the most important ones
	for _, a := range all {
		if p, err := netip.ParsePrefix(a.String()); err == nil && p.Addr().IsGlobalUnicast() {
			out = append(out, p.Addr())
		}
	}
	return out
}

// proxies asks all hosts, or on a worker this one. Managers come first, so that no worker passes their addresses off as its own.
func (s *Survey) proxies(ctx context.Context, req proxyRequest) []doctor.Proxy {
	self := s.cluster.Self()
	members := slices.DeleteFunc(slices.Clone(s.cluster.Members()), func(m cluster.Member) bool { return self.IsWorker() && m.ID != self.ID })
	slices.SortFunc(members, func(a, b cluster.Member) int {
		return cmp.Or(cmp.Compare(rank(a), rank(b)), cmp.Compare(a.Name, b.Name))
	})

	ctx, cancel := context.WithTimeout(ctx, s.cluster.ScaleTimeout(proxyTime))
	defer cancel()

	out := make([]doctor.Proxy, len(members))
	var wg sync.WaitGroup
	for i, m := range members {
		wg.Go(func() {
			p := &out[i]
			if m.ID == self.ID {
				*p, _ = s.serveProxy(ctx, req) // it does not fail
				p.Heard = true
			} else if m.Alive() {
				got, err := ask(ctx, s, callProxy, m.ID, req)
				if _, is := s.worker(m.ID); is {
					got = got.FromWorker()
				}
				*p = got
				p.Heard = err == nil
			}
			p.Host, p.Addrs = m.Name, append(p.Addrs, m.Addr.Addr(), m.DataPath)
		})
	}
	wg.Wait()
	return out
}

// proxyTime bounds the wait for the hosts' reports about their proxies.
const proxyTime = 5 * time.Second

func rank(m cluster.Member) int {
	if m.IsWorker() {
		return 1
	}
	return 0
}

// checkProxies reports the hosts that should answer visitors and do not. Without a route it adds nothing.
func (t *tracer) checkProxies(all []doctor.Proxy) {
	var findings []api.Finding
	wanted := 0
	for _, p := range all {
		findings = append(findings, p.Check()...)
		if p.Wanted {
			wanted++
		}
	}

	if wanted > 0 {
		t.step("ports 80 and 443", "served by "+plural.Count(wanted, "host"), findings)
	}
}
