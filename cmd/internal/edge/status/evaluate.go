package status

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"
	"unicode"

	"github.com/containerd/errdefs"

	"github.com/minictl/minictl/cluster"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/routing"
	"github.com/minictl/minictl/cmd/internal/edge/supervisor"
	"github.com/minictl/minictl/cmd/internal/edge/table"
	"github.com/minictl/minictl/cmd/internal/edge/wire"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/cmd/internal/services/servicestatus"
)

// soon is how far off the next attempt at a certificate may be for that to be on its way.
const soon = 15 * time.Second

// evaluator are what the status of routes is worked out from.
type evaluator struct {
	now          time.Time
	edge         object.Edge
	counts       map[string]servicestatus.Count // by service ID
	certificates map[string]*object.Certificate // by name
	hosts        []hostState
}

// hostState is one that is to answer.
type hostState struct {
	name    string
	problem string // why it answers for no route
	pending bool   // that passes by itself
	routes  map[wire.Route]bool
	serials map[string]string
	blocked map[uint16]string // why clients do not reach a port
}

// downHost returns a member that cannot be asked.
func downHost(m cluster.Member) hostState {
	if m.State == cluster.DaemonDown {
		return hostState{name: m.Name, problem: "its daemon is down, so its proxy learns of no change"}
	}
	return hostState{name: m.Name, problem: "it is down"}
}

// hostFromResponse returns a host as it describes itself.
func hostFromResponse(name string, state supervisor.State, err error) hostState {
	h := hostState{name: name, routes: map[wire.Route]bool{}, serials: state.Serials, blocked: state.Blocked}
	switch {
	case errdefs.IsNotImplemented(err):
		h.problem = "its release has no routes, and keeps all hosts from answering: upgrade minictl there"
	case err != nil:
		h.problem, h.pending = "it cannot be asked: "+printable(err.Error()), true
	case !state.Running:
		h.problem, h.pending = cmp.Or(printable(state.Error), "its proxy is starting"), !state.Wanted || state.Starting
	}

	for _, r := range state.Routes {
		h.routes[r] = true
	}
	return h
}

// firewallProblem says how the host's firewall keeps clients from a route, if it does.
func (h hostState) firewallProblem(r api.Route) string {
	switch {
	case r.Plain:
		return printable(h.blocked[80])
	case h.blocked[443] != "" && h.blocked[80] != "": // the redirect and the CA need that too
		return printable(h.blocked[443]) + "; and " + printable(h.blocked[80])
	}
	return printable(h.blocked[443])
}

// printable keeps what a worker says from steering a terminal.
func printable(text string) string {
	return strings.Map(func(c rune) rune {
		if !unicode.IsPrint(c) {
			return ' '
		}
		return c
	}, fmt.Sprintf("%.500s", text))
}

func (f evaluator) evaluate(r table.Route) api.RouteStatus {
	spec, count := r.Service.Spec, f.counts[r.Service.ID]
	out := api.RouteStatus{
		Route: r.Route, Service: spec.Name, Stack: spec.Labels[api.LabelStack], Ready: int(count.Serving), Wanted: int(count.Wanted), //nolint:gosec // at most 5,000
		Answering: []string{}, Silent: map[string]string{},
	}
	for _, replica := range count.Replicas {
		if slices.Contains(replica.ClosedPorts, r.Port) {
			out.Ready, out.Deaf = out.Ready-1, out.Deaf+1
		}
	}

	if !r.Plain {
		out.Certificate, out.Pending = f.certificate(r.Route)
	}
	hopeless := !r.Plain && out.Certificate.Serial == "" && !out.Pending // whichever replica comes, no handshake will succeed
	if r.ShadowedBy != nil {
		out.Shadowed, out.Pending = r.ShadowedBy.Spec.Name, false
		return out
	}

	out.Pending = out.Pending || !hopeless && r.Port != 0 && out.Ready == 0 && out.Wanted > out.Deaf
	for _, h := range f.hosts {
		switch c := out.Certificate; {
		case h.problem != "":
			out.Silent[h.name], out.Pending = h.problem, out.Pending || h.pending
		case h.firewallProblem(r.Route) != "":
			out.Silent[h.name] = h.firewallProblem(r.Route)
		case !h.routes[served(r)]:
			out.Silent[h.name], out.Pending = "its proxy does not have the route yet", true
		case c != nil && c.Serial != "" && h.serials[r.Host] != c.Serial:
			out.Silent[h.name], out.Pending = "its proxy does not have the certificate yet", true
		default:
			out.Answering = append(out.Answering, h.name)
		}
	}

	slices.Sort(out.Answering)
	return out
}

// served returns a route as a proxy has it.
func served(r table.Route) wire.Route {
	out := wire.Route{Host: r.Host, Path: r.Path, Plain: r.Plain, Strip: r.Strip, ACME: r.Issuer == api.IssuerACME, Redirect: r.Redirect}
	if r.Port != 0 {
		out.Service, out.Port = r.Service.ID, r.Port
	}
	return out
}

// certificate returns the state of a route's certificate, and whether a first one is on its way.
func (f evaluator) certificate(r api.Route) (_ *api.CertificateStatus, pending bool) {
	out, stored := &api.CertificateStatus{}, f.certificates[r.Host]
	if stored != nil {
		out.Error, out.Next = stored.Error, stored.Next
		if leaf := stored.Leaf(); leaf != nil {
			out.Serial, out.Issuer = leaf.SerialNumber.Text(16), printable(leaf.Issuer.CommonName)
			out.NotBefore, out.NotAfter = leaf.NotBefore, leaf.NotAfter
		}
	}

	switch orders := routing.Orders(f.edge.EdgeSettings); {
	case r.Issuer == api.IssuerACME && !orders:
		out.Error, out.Next = routing.NoAccount, time.Time{}
		return out, false
	case out.Error == routing.NoAccount: // the leader has yet to see the change
		out.Error = ""
	}

	lacking := out.Serial == "" || stored.Issuer != r.Issuer || out.NotAfter.Before(f.now)
	retried := r.Issuer == api.IssuerACME && out.Next.Before(f.now.Add(soon))
	return out, lacking && (out.Error == "" || retried)
}
