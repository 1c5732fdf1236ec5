package doctor

import (
	"fmt"
	"net/netip"
	"slices"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/problem"
	"github.com/minictl/minictl/cmd/internal/api/untrusted"
)

// Proxy is a host's report about ports 80 and 443.
type Proxy struct {
	Host  string `json:"-"`
	Heard bool   `json:"-"` // else only Host and Addrs are known

	Addrs    []netip.Addr `json:"addrs,omitempty"` // the host's
	Wanted   bool         `json:"wanted,omitempty"`
	Running  bool         `json:"running,omitempty"`
	Starting bool         `json:"starting,omitempty"`
	Error    string       `json:"error,omitempty"` // why it does not run
	Refusals []Refusal    `json:"refusals,omitempty"`

	// Of the route that was asked about.
	Routed bool   `json:"routed,omitempty"`
	Serial string `json:"serial,omitempty"`
}

// FromWorker returns what counts of a worker's report.
func (p Proxy) FromWorker() Proxy {
	out := Proxy{Wanted: p.Wanted, Running: p.Running, Starting: p.Starting, Routed: p.Routed}
	out.Error, out.Serial = untrusted.Quote(p.Error), untrusted.Word(p.Serial)
	out.Addrs = untrusted.First(p.Addrs, maxSockets) // they are only compared
	for _, r := range (Host{Refusals: p.Refusals}).FromWorker(Host{}).Refusals {
		if !r.Out && (r.Port == Port{"tcp", 80} || r.Port == Port{"tcp", 443}) {
			out.Refusals = append(out.Refusals, r)
		}
	}
	return out
}

// Check returns what keeps visitors from a host that should answer them.
func (p Proxy) Check() (out []api.Finding) {
	if !p.Wanted {
		return nil
	}

	if !p.Running {
		f := problem.ProxyDown.New(p.Host, api.Finding{Hosts: []string{p.Host}})
		f.Cause = p.Host + " does not answer on ports 80 and 443" + reasonOr(p.Error, "its proxy does not run")
		if p.Starting {
			f.Severity = api.SeverityWarning
			f.Advice = "If that takes more than a few minutes, read `journalctl -u minictl` there."
		}
		out = append(out, f)
	}

	if len(p.Refusals) > 0 {
		var ports []string
		for _, r := range p.Refusals {
			ports = append(ports, r.Port.String())
		}

		f := problem.ProxyFirewall.New(p.Host, api.Finding{Hosts: []string{p.Host}, On: p.Host})
		f.Advice = fmt.Sprintf("If %s is not meant to answer, run `minictl node update --label-add %s=false %[1]s`.", p.Host, api.LabelEdge)
		ports = sorted(ports)
		slices.Reverse(ports)
		f.Cause = fmt.Sprintf("%s drops visitors' connections: %s closes %s.", p.Host, p.Refusals[0], list(ports))
		f.Cure, f.Undo = openPorts(p.Refusals)
		out = append(out, f)
	}
	return out
}

// CheckTable returns a finding if a proxy that runs lacks the route, or the certificate that is stored for it.
func (p Proxy) CheckTable(r api.RouteStatus) []api.Finding {
	f := problem.ProxyStale.New(p.Host, api.Finding{
		Hosts: []string{p.Host}, On: p.Host, Cure: api.CureSeeStatus,
		Advice: "A change takes a moment to arrive. If it stays so, the host has lost contact with the leader.",
	})

	switch c := r.Certificate; {
	case !p.Running:
		return nil
	case !p.Routed:
		f.Cause = fmt.Sprintf("The proxy of %s lacks the route %s.", p.Host, r.Name())
	case c != nil && c.Serial != "" && c.Serial != p.Serial:
		f.Cause = fmt.Sprintf("The proxy of %s lacks the cluster's certificate for %s, with the serial %s.", p.Host, r.Host, c.Serial)
	default:
		return nil
	}
	return []api.Finding{f}
}

// CheckAnyProxy returns a finding if no host is to run a proxy.
func CheckAnyProxy(all []Proxy) []api.Finding {
	if slices.ContainsFunc(all, func(p Proxy) bool { return p.Wanted || !p.Heard }) {
		return nil
	}

	return []api.Finding{problem.NoProxy.New("", api.Finding{
		Cause: "No host answers on ports 80 and 443: all are opted out or are workers.",
		Cure:  api.ServeCommand("HOST"),
	})}
}
