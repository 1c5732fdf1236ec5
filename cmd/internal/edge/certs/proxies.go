package certs

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"time"

	"github.com/minictl/minictl/cluster/data/node"
	"github.com/minictl/minictl/cmd/internal/edge/supervisor"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/runtime/wait"
)

const (
	callTimeout = 2 * time.Second
	pollHosts   = 250 * time.Millisecond
)

// proxy is what one host would answer to a CA.
type proxy struct {
	host, err, thumbprint string
	names                 map[string]bool
}

// proxies asks the live hosts that should have one, or returns what they have just said.
func (t *reconciler) proxies(ctx context.Context) []proxy {
	return t.lastProxies.get(pollHosts, func() (out []proxy) {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), callTimeout) // other jobs share the result
		defer cancel()

		_, serving := t.members(ctx)
		states, _ := supervisor.CallState.DoAll(ctx, t.Peers, serving, struct{}{})

		for _, n := range serving {
			s := states[n.ID]
			p := proxy{host: n.Name, err: s.Error, thumbprint: s.Thumbprint, names: map[string]bool{}}
			for _, r := range s.Routes {
				p.names[r.Host] = p.names[r.Host] || r.ACME
			}
			out = append(out, p)
		}
		return out
	})
}

// members returns the hosts' names by their addresses, and the live ones that should have a proxy.
func (t *reconciler) members(ctx context.Context) (names map[netip.Addr]string, serving []node.Node) {
	edge, _ := object.ReadEdge(ctx, t.Store, false) // the loop has read both
	specs, _ := node.Specs(ctx, t.Store)

	names = map[netip.Addr]string{}
	for _, m := range t.Cluster.Members() {
		name := m.Name
		switch {
		case m.Witness || !edge.Serves(m.IsWorker(), specs[m.ID].Labels):
			name += ", which serves no routes"
		case !m.Alive():
			name += ", which is down"
		default:
			serving = append(serving, m.Node)
		}

		for _, addr := range []netip.Addr{m.Addr.Addr(), m.Bind.Addr(), m.DataPath, m.DataPathBind} {
			names[addr] = name
		}
	}
	return names, serving
}

// waitForProxies returns once all proxies answer a name's challenges, or at the deadline. It fails if none does then, since the validation
// could only fail.
func (t *reconciler) waitForProxies(ctx context.Context, name, thumbprint string, deadline time.Time) error {
	for {
		proxies, ready := t.proxies(ctx), 0
		why := errors.New("no host serves routes: see `minictl node ls`, the nodes' label io.minictl.edge and `cluster update --edge-hosts`")
		for _, p := range proxies {
			if p.thumbprint == thumbprint && p.names[name] {
				ready++
			} else if why = fmt.Errorf("no host answers on port 80 yet: see `minictl doctor %s`", name); p.err != "" {
				why = fmt.Errorf("no host answers on port 80; on %s: %s", p.host, p.err)
			}
		}

		switch late := time.Now().After(deadline); {
		case ready > 0 && (late || ready == len(proxies)):
			return nil
		case late:
			return why
		case !wait.Sleep(ctx, pollHosts):
			return ctx.Err()
		}
	}
}
