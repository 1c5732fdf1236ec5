package doctor

import (
	"fmt"
	"net/netip"
	"slices"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/problem"
)

// Service is a service as its clients see it.
type Service struct {
	Name     string
	Idle     bool       // scaled to 0
	Stopped  string     // the stack, if compose stop has stopped it
	VIPs     []Endpoint // none with --endpoint-mode dnsrr
	Replicas []Replica  // those that run
	Starting []Replica
	Ports    []PublishedPort
}

// Replica is a running task.
type Replica struct {
	Container, Host string
	Problem         string // a port that some host could not open, as service ps words it
}

// PublishedPort is a TCP port of a service.
type PublishedPort struct {
	Published, Target uint16
	Host              string // the one host that has it; empty: all
	Wildcards         api.PortWildcards
	PrivateOnly       bool
}

// Answers reports whether the port is meant to answer a client.
func (p PublishedPort) Answers(client netip.Addr) bool {
	if p.PrivateOnly && api.Public(client) {
		return false
	}
	if client.Is6() {
		return p.Wildcards.OpensIPv6()
	}
	return p.Wildcards.OpensIPv4()
}

// RunsOn reports whether the host has a replica.
func (s Service) RunsOn(host string) bool {
	return slices.ContainsFunc(s.Replicas, func(r Replica) bool { return r.Host == host })
}

// Publishes reports whether any host has the port.
func (s Service) Publishes(port uint16) bool {
	return slices.ContainsFunc(s.Ports, func(p PublishedPort) bool { return p.Published == port })
}

// NoService is the finding for a name that is no service's.
func NoService(name string) []api.Finding {
	return []api.Finding{problem.NoService.New(name, api.Finding{
		Cause: fmt.Sprintf("There is no service named %s.", name), Advice: "To trace from a container, name a second container or a service.",
	})}
}

// CheckReplicas returns a finding unless a replica runs.
func (s Service) CheckReplicas() []api.Finding {
	if len(s.Replicas) > 0 {
		return nil
	}

	f := problem.NoReplica.New(s.Name, api.Finding{})
	if s.Idle {
		f.Cause, f.Cure = s.Name+" is scaled to 0.", "minictl service scale "+s.Name+"=1"
	} else if s.Stopped != "" {
		f.Cause, f.Cure = s.Name+" is stopped.", "minictl compose -p "+s.Stopped+" start "+s.Name
	}
	return []api.Finding{f}
}

// CheckPublished returns a finding if the service does not publish the port, or a host could not open one of its ports.
// Port 0 is any.
func (s Service) CheckPublished(port uint16) (out []api.Finding) {
	if port != 0 && !s.Publishes(port) {
		f := problem.NotPublished.New(s.Name, api.Finding{})
		f.Cause, f.Cure = fmt.Sprintf("%s does not publish TCP port %d.", s.Name, port), "minictl service inspect --pretty "+s.Name
		if i := slices.IndexFunc(s.Ports, func(p PublishedPort) bool { return p.Target == port }); i >= 0 {
			f.Cause = fmt.Sprintf("%s publishes its port %d as %d.", s.Name, port, s.Ports[i].Published)
			f.Cure = fmt.Sprintf("minictl doctor %s:%d", s.Name, s.Ports[i].Published)
		}
		return []api.Finding{f}
	}

	for _, r := range s.Replicas {
		if r.Problem != "" {
			out = append(out, problem.PortClosed.New(s.Name, api.Finding{
				Cause: sentence(r.Problem), Advice: "Free the port there, or publish another.",
			}))
		}
	}
	return out
}

// CheckAddress explains a failed attempt on a service's address, which is the trace's destination. It assumes that From
// reaches every replica.
func (tr Trace) CheckAddress() []api.Finding {
	vip, _ := tr.Destination()
	f := api.Finding{Hosts: []string{tr.From.Host}}
	switch a := tr.Attempt; {
	case !slices.Contains(a.Found, vip.Addr):
		f = problem.NoName.New(tr.To.Name, f)
		f.Cause = fmt.Sprintf("%s does not resolve %s to the service's address, %s.", tr.From.Name, tr.To.Name, vip.Addr)
		f.Advice = "Look for a container or an alias of that name on its networks."
	case tr.Port == 0 && a.Pings, a.Contact == Answered:
		return nil
	default:
		f = problem.ServiceAddress.New(tr.To.Name, f)
		f.Cause = fmt.Sprintf("%s reaches the replicas of %s, but not the service's address, %s.", tr.From.Name, tr.To.Name, vip.Addr)
		f.Advice = fmt.Sprintf("The nftables table minictl_services in %s translates that address. "+
			"Look there for a firewall or a VPN client that removes the table or drops the packets.", tr.From.Name)
	}
	return []api.Finding{f}
}

// PortTrace follows a connection from the host Client to a published port of the host Entry.
type PortTrace struct {
	Service       Service
	Port          PublishedPort
	Client, Entry string
	Contact       Contact

	// The rest is known only if there was no answer.
	Passed  []string  // hosts that translated the connection and sent it on
	Replica Container // the one that it reached, if any
}

// Check explains how far the connection came.
func (tr PortTrace) Check() []api.Finding {
	if tr.Contact == Answered {
		return nil
	}

	name, last := tr.Service.Name, tr.Replica.Host
	where := fmt.Sprintf("port %d of %s", tr.Port.Published, tr.Entry)
	f := api.Finding{Hosts: concerned(tr.Entry, tr.Passed)}
	switch {
	case len(tr.Passed) == 0 && last == "":
		f = problem.PortBlocked.New(tr.Entry, f)
		f.Cause = fmt.Sprintf("%s cannot connect to %s: the connection is stopped before %s sends it on to %s.", tr.Client, where, tr.Entry, name)
		f.Advice = fmt.Sprintf("Unless the port is meant for other sources only, open TCP port %d in the provider's firewall, "+
			"and in the INPUT and FORWARD rules of %s.", tr.Port.Published, tr.Entry)
	case last == "":
		f = problem.PortForwarding.New(name, f)
		f.Cause = fmt.Sprintf("Connections to %s are forwarded, but reach no replica of %s.", where, name)
		f.Advice = "On the replicas' hosts, allow forwarding from the interface mc-ingress."
	case tr.Contact == Closed:
		f = Trace{From: Container{Name: "a client"}, To: tr.Replica, Port: tr.Port.Target}.explainRefusal(f.Hosts)
	case last == tr.Entry:
		f = problem.FirewallInside.New(tr.Replica.Name, f)
		f.On, f.Cure = last, "minictl logs "+tr.Replica.Name
		f.Cause = fmt.Sprintf("Connections to %s reach %s, but no reply comes back: the program is not accepting connections, "+
			"or a firewall or a VPN takes the replies.", where, tr.Replica.Name)
	default:
		f = problem.ReturnPath.New(name, f)
		f.On, f.Cure = last, "ip rule; nft list ruleset | grep mark"
		f.Cause = fmt.Sprintf("Connections to %s reach %s on %s, but the replies do not return through %s.", where, name, last, tr.Entry)
		f.Advice = "Replies are routed by a packet mark. Look for a VPN or a firewall that changes marks, or whose routing rule comes first."
	}
	return []api.Finding{f}
}
