package records

import (
	"context"
	"net"
	"net/netip"
	"sync"
	"time"

	"github.com/minictl/minictl/cluster/network/rpc"
	"github.com/minictl/minictl/cmd/internal/edge/supervisor"
)

const (
	// connectTimeout allows for one lost packet.
	connectTimeout = 2 * time.Second
	// callTimeout limits the calls to another host.
	callTimeout = connectTimeout + time.Second
)

var (
	callReport = rpc.Call[reportRequest, hostReport]{Name: "stream/dns-report", Callers: rpc.Managers, Idempotent: true}
	// callConnect returns those of the addresses at which ports 80 and 443 accept a connection from the called host.
	callConnect = rpc.Call[[]netip.Addr, []netip.Addr]{Name: "stream/dns-connect", Callers: rpc.Managers, Idempotent: true}
)

type reportRequest struct {
	Firewall bool `json:",omitempty"` // asks for hostReport.Blocked, for which the host has to read its firewall
}

// hostReport is what a host says of itself. A worker is not trusted, so its report may be false.
type hostReport struct {
	Sign     sign
	Outbound []netip.Addr `json:",omitempty"` // the source addresses of its default routes
	Blocked  bool         `json:",omitempty"` // its firewall keeps visitors from the proxy
}

// Responder answers the leader's questions on each host.
type Responder struct {
	// Proxy returns the state of this host's proxy.
	Proxy func() supervisor.State
	// BlockedPorts is supervisor.Config.BlockedPorts.
	BlockedPorts func(ctx context.Context) map[uint16]string
	// Outbound returns the source addresses of this host's default routes.
	Outbound func() []netip.Addr
	// Dial connects to other hosts.
	Dial func(ctx context.Context, network, address string) (net.Conn, error)
}

// Handlers returns the handlers of the leader's calls.
func (r Responder) Handlers() rpc.Handlers {
	return rpc.Handlers{callReport.Handle(r.report), callConnect.Handle(r.connect)}
}

func (r Responder) report(ctx context.Context, request reportRequest) (hostReport, error) {
	answer := hostReport{Sign: signDoubt, Outbound: r.Outbound()}
	switch proxy := r.Proxy(); {
	case proxy.Running:
		answer.Sign = signSound
		answer.Blocked = request.Firewall && len(r.BlockedPorts(ctx)) > 0
	case proxy.Wanted && !proxy.Starting:
		answer.Sign = signDown
	}
	return answer, nil
}

func (r Responder) connect(ctx context.Context, addrs []netip.Addr) ([]netip.Addr, error) {
	ctx, cancel := context.WithTimeout(ctx, connectTimeout)
	defer cancel()

	accepts := func(addr netip.Addr, port uint16) bool {
		conn, err := r.Dial(ctx, "tcp", netip.AddrPortFrom(addr, port).String())
		if err == nil {
			conn.Close()
		}
		return err == nil
	}

	var attempts sync.WaitGroup
	reached := make([]netip.Addr, len(addrs))
	for i, addr := range addrs {
		attempts.Go(func() {
			if accepts(addr, 80) && accepts(addr, 443) {
				reached[i] = addr
			}
		})
	}
	attempts.Wait()
	return within(addrs, reached), nil
}
