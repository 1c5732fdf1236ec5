package status

import (
	"cmp"
	"context"
	"fmt"
	"strings"
	"sync"
	"time"
	"unicode"

	"github.com/minictl/minictl/cluster"
	"github.com/minictl/minictl/cluster/data/node"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/edge/supervisor"
	"github.com/minictl/minictl/cmd/internal/edge/wire"
	"github.com/minictl/minictl/cmd/internal/services/object"
)

// hostTimeout is how long a host may take to report the state of its proxy.
const hostTimeout = 3 * time.Second

// hostState describes the reverse proxy of one host that should run one.
type hostState struct {
	name               string
	problem            string // why the host serves no route at all; empty if its proxy runs
	problemIsTransient bool   // the problem should go away without the operator's help

	routes       map[wire.Route]bool // the routes in the proxy's table
	serials      map[string]string   // the serial numbers of the proxy's certificates, by domain name
	blockedPorts map[uint16]string   // how the host's firewall blocks each port
	secretErrors map[string]string   // why the proxy lacks the passwords of a secret, by its name
}

// proxyHosts returns the members of the cluster that should run a proxy, including the ones that are down.
func (b *Backend) proxyHosts(ctx context.Context, settings object.Edge) ([]cluster.Member, error) {
	specs, err := node.Specs(ctx, b.Store)
	if err != nil {
		return nil, err
	}

	var members []cluster.Member
	for _, member := range b.Members() {
		if !member.Witness && settings.Serves(member.IsWorker(), specs[member.ID].Labels) {
			members = append(members, member)
		}
	}
	return members, nil
}

// loadHosts returns the state of each host that should run a proxy. It queries the live hosts in parallel.
func (b *Backend) loadHosts(ctx context.Context, settings object.Edge) ([]hostState, error) {
	members, err := b.proxyHosts(ctx, settings)
	if err != nil {
		return nil, err
	}

	ctx, cancel := context.WithTimeout(ctx, hostTimeout)
	defer cancel()

	var calls sync.WaitGroup
	hosts := make([]hostState, len(members))
	for i, member := range members {
		if !member.Alive() {
			hosts[i] = downHost(member)
			continue
		}
		calls.Go(func() {
			state, err := b.ProxyState(ctx, member.ID)
			hosts[i] = hostFromResponse(member.Name, state, err)
		})
	}
	calls.Wait()
	return hosts, nil
}

// downHost returns the state of a member that cannot be queried.
func downHost(member cluster.Member) hostState {
	if member.State == cluster.DaemonDown {
		return hostState{name: member.Name, problem: "its daemon is down, so its proxy learns of no change"}
	}
	return hostState{name: member.Name, problem: "it is down"}
}

// hostFromResponse converts the result of Backend.ProxyState.
func hostFromResponse(name string, state supervisor.State, err error) hostState {
	host := hostState{name: name, routes: map[wire.Route]bool{}, serials: state.Serials, blockedPorts: state.Blocked}
	host.secretErrors = state.SecretErrors
	for _, route := range state.Routes {
		host.routes[route] = true
	}

	switch {
	case err != nil:
		host.problem = "it cannot be asked: " + printable(err.Error())
		host.problemIsTransient = true
	case !state.Running:
		host.problem = cmp.Or(printable(state.Error), "its proxy is starting")
		// If Wanted is false, the host has not yet learned that it should run a proxy.
		host.problemIsTransient = !state.Wanted || state.Starting
	}
	return host
}

// firewallProblem says how the host's firewall keeps clients from the route. It returns "" if the route is reachable.
func (h hostState) firewallProblem(route api.Route) string {
	httpProblem := printable(h.blockedPorts[80])
	if route.Plain { // HTTP only
		return httpProblem
	}

	httpsProblem := printable(h.blockedPorts[443])
	if httpsProblem != "" && httpProblem != "" {
		// Mention port 80 too: the redirect to HTTPS and the CA's validation need it.
		return httpsProblem + "; and " + httpProblem
	}
	return httpsProblem
}

// printable truncates text and replaces its unprintable characters, so that an untrusted worker cannot send escape
// sequences to the user's terminal.
func printable(text string) string {
	return strings.Map(func(c rune) rune {
		if !unicode.IsPrint(c) {
			return ' '
		}
		return c
	}, fmt.Sprintf("%.500s", text))
}
