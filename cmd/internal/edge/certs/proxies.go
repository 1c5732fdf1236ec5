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
	callTimeout         = 2 * time.Second // for an RPC to the other hosts
	proxyPollInterval   = 250 * time.Millisecond
	defaultProxyTimeout = 10 * time.Second // see Issuer.ProxyTimeout
)

// proxyState says which ACME challenges the reverse proxy of one host can answer.
type proxyState struct {
	hostName   string
	problem    string          // why the proxy is not running, if the host has reported that
	thumbprint string          // of the ACME account key that the proxy answers for
	acmeNames  map[string]bool // the domain names that the proxy answers for
}

// waitForProxies waits until the proxies of all live hosts can answer a challenge for the domain name, because the CA
// may contact any of them. After the deadline, one ready proxy is enough.
func (r *reconciler) waitForProxies(ctx context.Context, name, thumbprint string, deadline time.Time) error {
	for {
		proxies := r.proxyStates(ctx)
		ready := 0
		for _, proxy := range proxies {
			if proxy.thumbprint == thumbprint && proxy.acmeNames[name] {
				ready++
			}
		}

		isPastDeadline := time.Now().After(deadline)
		if ready > 0 && (ready == len(proxies) || isPastDeadline) {
			return nil
		}
		if isPastDeadline {
			// With no proxy ready, the CA's validation could only fail.
			return noProxyReadyError(name, proxies)
		}
		if !wait.Sleep(ctx, proxyPollInterval) {
			return ctx.Err()
		}
	}
}

// noProxyReadyError tells the user why none of the proxies is ready, with the last host as the example.
func noProxyReadyError(name string, proxies []proxyState) error {
	if len(proxies) == 0 {
		return errors.New("no host serves routes: " +
			"see `minictl node ls`, the nodes' label io.minictl.edge and `cluster update --edge-hosts`")
	}
	if last := proxies[len(proxies)-1]; last.problem != "" {
		return fmt.Errorf("no host answers on port 80; on %s: %s", last.hostName, last.problem)
	}
	return fmt.Errorf("no host answers on port 80 yet: see `minictl doctor %s`", name)
}

// proxyStates queries the live hosts that should run a proxy. The result is cached for proxyPollInterval.
func (r *reconciler) proxyStates(ctx context.Context) []proxyState {
	return r.lastProxyStates.get(proxyPollInterval, func() []proxyState {
		// All jobs share the result, so the cancellation of one job must not cut the query short.
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), callTimeout)
		defer cancel()

		_, hosts := r.listHosts(ctx)
		responses, _ := supervisor.CallState.DoAll(ctx, r.Peers, hosts, struct{}{})

		var proxies []proxyState
		for _, host := range hosts {
			state := responses[host.ID] // zero, and so not ready, if the host did not respond
			proxy := proxyState{hostName: host.Name, problem: state.Error, thumbprint: state.Thumbprint, acmeNames: map[string]bool{}}
			for _, route := range state.Routes {
				if route.ACME {
					proxy.acmeNames[route.Host] = true
				}
			}
			proxies = append(proxies, proxy)
		}
		return proxies
	})
}

// listHosts returns the addresses that error messages can put a name to, and the live hosts that should run a proxy.
func (r *reconciler) listHosts(ctx context.Context) (known knownAddrs, proxyHosts []node.Node) {
	// Both reads go to the local copy of the store, which the main loop has already read successfully.
	settings, _ := object.ReadEdge(ctx, r.Store, false)
	nodeSpecs, _ := node.Specs(ctx, r.Store)

	for _, text := range settings.TrustedProxies {
		if prefix, err := netip.ParsePrefix(text); err == nil {
			known.trustedProxies = append(known.trustedProxies, prefix)
		}
	}

	known.hosts = map[netip.Addr]knownHost{}
	for _, member := range r.Cluster.Members() {
		shouldRunProxy := !member.Witness && settings.Serves(member.IsWorker(), nodeSpecs[member.ID].Labels)
		if shouldRunProxy && member.Alive() {
			proxyHosts = append(proxyHosts, member.Node)
		}

		for _, addr := range []netip.Addr{member.Addr.Addr(), member.Bind.Addr(), member.DataPath, member.DataPathBind} {
			known.hosts[addr] = knownHost{name: member.Name, isDown: !member.Alive(), hasNoProxy: !shouldRunProxy}
		}
	}
	return known, proxyHosts
}
