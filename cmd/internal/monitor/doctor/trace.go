package doctor

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/problem"
)

// Container is a container as its host describes it.
type Container struct {
	Name      string           `json:"name"`
	Host      string           `json:"host"` // empty: no host has it
	Running   bool             `json:"running"`
	Endpoints []Endpoint       `json:"plugs"`
	Listens   []netip.AddrPort `json:"listens,omitempty"` // TCP
	Task      bool             `json:"task,omitempty"`    // it is a service's replica
	Stack     string           `json:"stack,omitempty"`

	// Nameserver is the first server in its /etc/resolv.conf, if that is not the embedded resolver.
	Nameserver netip.Addr `json:"nameserver,omitzero"`

	// Unseen is set if its host was not asked, so that only its name and addresses are known.
	Unseen bool `json:"-"`
}

// Named reports whether ref is the container's name, as opposed to the start of its ID. It is false if none was found.
func (c Container) Named(ref string) bool {
	return c.Host != "" && c.Name == strings.TrimPrefix(ref, "/")
}

// Accepts reports whether the container listens on a port for connections from a proxy. Those do not arrive at its addresses on
// the service's networks, to which its host name resolves.
func (c Container) Accepts(port uint16) bool {
	return slices.ContainsFunc(c.Listens, func(l netip.AddrPort) bool {
		onOwnNetwork := slices.ContainsFunc(c.Endpoints, func(e Endpoint) bool { return e.Addr == l.Addr() })
		return l.Port() == port && !l.Addr().IsLoopback() && !onOwnNetwork
	})
}

// AcceptsPublished is Accepts for connections to a published port. Those also arrive on a network that has a gateway.
func (c Container) AcceptsPublished(port uint16) bool {
	return c.Accepts(port) || slices.ContainsFunc(c.Endpoints, func(e Endpoint) bool {
		return e.HasGateway && slices.Contains(c.Listens, netip.AddrPortFrom(e.Addr, port))
	})
}

// Endpoint is a container's attachment to a network.
type Endpoint struct {
	Network string       `json:"network"`
	ID      string       `json:"id"`     // of the network
	Global  bool         `json:"global"` // the network spans all hosts
	Unnamed bool         `json:"unnamed,omitempty"`
	Addr    netip.Addr   `json:"addr"`
	NoICC   bool         `json:"noICC,omitempty"` // the network forbids traffic between its containers
	LAN     netip.Prefix `json:"lan,omitzero"`    // the subnet, on a macvlan network

	HasGateway bool     `json:"hasGateway,omitempty"`
	Hubs       api.Hubs `json:"hubs,omitempty"` // of the network

	Plugin string `json:"plugin,omitempty"` // the CNI or Docker plugin that carries the network's packets
	Key    string `json:"key,omitempty"`    // networks with the same one share their containers' names; never shown
}

// Trace follows a packet from one container to another, or to one of its ports.
type Trace struct {
	From, To   Container
	Port       uint16   // 0: any
	Unanswered []string // hosts that did not respond to the search for the containers
	Attempt    Attempt
	ReturnRow  string // like Attempt.Row, for the replies on To's host
}

// Attempt is the result of probing from inside the source container.
type Attempt struct {
	Found   []netip.Addr `json:"found"`         // addresses that the destination's name resolves to
	Row     string       `json:"row,omitempty"` // what is wrong with the FDB or neighbour entry for the destination
	Pings   bool         `json:"pings"`
	Contact Contact      `json:"contact,omitempty"` // at the port
	Twin    bool         `json:"twin,omitempty"`    // a container of the source's host has the remote destination's address too

	// Bridged is the firewall rule that drops traffic between the ports of the containers' bridge, if any.
	Bridged Obstacle `json:"bridged,omitzero"`
}

// Destination returns To's endpoint on a network on which From may reach it.
func (tr Trace) Destination() (Endpoint, bool) {
	for _, a := range tr.From.Endpoints {
		for _, b := range tr.To.Endpoints {
			if a.ID == b.ID && !b.Unnamed && tr.allows(a) {
				return b, true
			}
		}
	}

	// Each host has its own macvlan network for the same LAN, and its own part of what a local plugin may connect.
	for _, a := range tr.From.Endpoints {
		for _, b := range tr.To.Endpoints {
			if a.LAN.IsValid() && a.LAN == b.LAN || a.Plugin != "" && a.Plugin == b.Plugin && a.Network == b.Network {
				b.ID, b.Unnamed = a.ID, a.Key == "" || a.Key != b.Key
				return b, true
			}
		}
	}
	return Endpoint{}, false
}

// CheckSetup returns a finding unless both containers exist, are running and share a network.
func (tr Trace) CheckSetup() []api.Finding {
	for _, b := range []Container{tr.From, tr.To} {
		switch {
		case b.Host == "":
			f := problem.NoContainer.New(b.Name, api.Finding{})
			f.Cause = fmt.Sprintf("No host has a container named %s.", b.Name)
			if len(tr.Unanswered) > 0 {
				f.Cause = fmt.Sprintf("No container named %s was found, but %s did not respond.", b.Name, list(tr.Unanswered))
				f.Cure = "minictl doctor"
			}
			return []api.Finding{f}
		case !b.Running:
			return []api.Finding{problem.NotRunning.New(b.Name, api.Finding{
				Hosts: []string{b.Host}, On: b.Host,
				Undo: "minictl stop " + b.Name,
			})}
		}
	}

	if _, ok := tr.Destination(); ok {
		return nil
	}
	if found := tr.checkHubs(); len(found) > 0 {
		return found
	}

	f := problem.NoCommonNetwork.New(tr.To.Name, api.Finding{
		Hosts: concerned(tr.From.Host, []string{tr.To.Host}),
		Cause: fmt.Sprintf("%s and %s share no user-defined network: %s is on %s, and %s is on %s.",
			tr.From.Name, tr.To.Name, tr.From.Name, networks(tr.From), tr.To.Name, networks(tr.To)),
	})

	same := tr.From.Host == tr.To.Host
	for _, order := range [][2]Container{{tr.To, tr.From}, {tr.From, tr.To}} {
		attached, joining := order[0], order[1]
		if i := slices.IndexFunc(attached.Endpoints, func(p Endpoint) bool { return !p.Unnamed && (p.Global || same) }); i >= 0 {
			args := attached.Endpoints[i].Network + " " + joining.Name
			f.On, f.Cure, f.Undo = joining.Host, "minictl network connect "+args, "minictl network disconnect "+args
			return []api.Finding{f}
		}
	}

	f.Advice = fmt.Sprintf("Create one with `minictl network create -d overlay NETWORK` on a manager, then run "+
		"`minictl --node %s network connect NETWORK %s` and `minictl --node %s network connect NETWORK %s`.",
		tr.From.Host, tr.From.Name, tr.To.Host, tr.To.Name)
	return []api.Finding{f}
}

func networks(b Container) string {
	var names []string
	for _, p := range b.Endpoints {
		names = append(names, p.Network)
	}
	if len(names) == 0 {
		return "none"
	}
	return list(names)
}

// CheckDelivery explains a failed Attempt. It assumes that CheckSetup passed and that the hosts reach each other.
func (tr Trace) CheckDelivery() []api.Finding {
	dst, _ := tr.Destination()
	a := tr.Attempt
	f := api.Finding{Hosts: concerned(tr.To.Host, []string{tr.From.Host}), On: tr.To.Host}

	switch {
	case a.Twin:
		f = problem.NoCommonNetwork.New(tr.To.Name, f)
		f.Cause = fmt.Sprintf("%s and %s each have their own network %s, and both have given out %s.", tr.From.Host, tr.To.Host, dst.Network, dst.Addr)
		f.Advice = "Give each host its own range of addresses, or connect both containers to an overlay network."
	case !dst.Unnamed && !slices.Contains(a.Found, dst.Addr):
		f = problem.NoName.New(tr.To.Name, f)
		f.On = tr.From.Host
		f.Cause = fmt.Sprintf("%s cannot resolve the name %s.", tr.From.Name, tr.To.Name)
		if len(a.Found) > 0 {
			f.Cause = fmt.Sprintf("%s resolves %s to %s, but the container on %s has %s.", tr.From.Name, tr.To.Name, a.Found[0], tr.To.Host, dst.Addr)
		}
		f.Cure = "minictl restart " + tr.From.Name
	case tr.Port == 0 && a.Pings, a.Contact == Answered:
		if dst.Unnamed || !tr.From.Nameserver.IsValid() {
			return nil
		}
		f = problem.ResolvConf.New(tr.From.Name, f)
		f.On = tr.From.Host
		f.Cause = fmt.Sprintf("%s reaches %s by address, but its /etc/resolv.conf names %s instead of 127.0.0.11, "+
			"which resolves container names.", tr.From.Name, tr.To.Name, tr.From.Nameserver)
		f.Advice = "Use --dns to choose upstream servers. If the file is mounted into the container, remove the mount instead of editing it."
		f.Cure = "minictl exec -u 0 " + tr.From.Name + " sh -c 'echo nameserver 127.0.0.11 >/etc/resolv.conf'"
	case a.Contact == Closed:
		f = tr.explainRefusal(f.Hosts)
	case a.Pings:
		f = problem.FirewallInside.New(tr.To.Name, f)
		f.Cause = fmt.Sprintf("%s answers pings from %s, but port %d times out: a firewall inside the container blocks it, "+
			"or the program is not accepting connections.", tr.To.Name, tr.From.Name, tr.Port)
		f.Cure = "minictl logs " + tr.To.Name
		if dst.Plugin != "" {
			f.Advice = fmt.Sprintf("A policy of the plugin %s may block the port as well.", dst.Plugin)
		}
	default:
		tr.explainLoss(&f, dst)
	}

	if f.Cure == "" {
		f.On = ""
	}
	return []api.Finding{f}
}

// explainLoss describes why the destination does not even answer pings.
func (tr Trace) explainLoss(f *api.Finding, dst Endpoint) {
	staleRow := func(from, to Container, row string) {
		*f = problem.StaleRows.New(from.Host, *f)
		f.Cause = fmt.Sprintf("%s cannot forward packets to %s: %s.", from.Host, to.Name, row)
		f.Advice = "Another program changed it. minictl repairs it within 30 seconds, and minictl info then lists the repair."
	}

	switch a := tr.Attempt; {
	case a.Row != "":
		staleRow(tr.From, tr.To, a.Row)
	case tr.ReturnRow != "":
		staleRow(tr.To, tr.From, tr.ReturnRow)
	case dst.NoICC:
		*f = problem.ICCDisabled.New(dst.Network, *f)
		f.Cause = fmt.Sprintf("Network %s was created with enable_icc=false, which blocks traffic between its containers.", dst.Network)
		f.Advice = "Connect both containers to another network instead, or publish the port."
	case a.Bridged.Cause != "":
		*f = problem.BridgeNetfilter.New(dst.Network, *f)
		f.Cause = fmt.Sprintf("On %s, br_netfilter sends traffic within network %s through the firewall, where %s drops it.",
			tr.To.Host, dst.Network, a.Bridged.Cause)
		f.Cure, f.Undo = a.Bridged.Cure, a.Bridged.Undo
	case dst.Plugin != "":
		tr.explainPluginLoss(f, dst)
	case dst.LAN.IsValid() && tr.From.Host != tr.To.Host:
		*f = problem.PromiscuousMode.New(dst.Network, *f)
		f.Cause = fmt.Sprintf("%s and %s reach each other, but their containers on the macvlan subnet %s do not: "+
			"most likely a hypervisor or switch drops frames with the containers' MAC addresses.", tr.From.Host, tr.To.Host, dst.LAN)
		f.Advice = "Check that both parent interfaces are on the same LAN, and allow promiscuous mode on them " +
			"(VirtualBox: `VBoxManage modifyvm NAME --nicpromisc2 allow-all`). Overlay and ipvlan networks do not need it."
	default:
		*f = problem.PacketsLost.New(tr.To.Name, *f)
		f.Cause = fmt.Sprintf("%s gets no reply from %s (%s on %s), although their hosts reach each other.",
			tr.From.Name, tr.To.Name, dst.Addr, dst.Network)
		f.Cure = "minictl restart " + tr.To.Name
		f.Advice = fmt.Sprintf("If that does not help, restart %s. Either may have changed its own firewall, address or MAC.", tr.From.Name)
	}
}

// explainRefusal describes why the destination refused the connection.
func (tr Trace) explainRefusal(hosts []string) api.Finding {
	if tr.To.Unseen {
		return problem.NoListener.New(tr.To.Name, api.Finding{
			Hosts:  hosts,
			Cause:  fmt.Sprintf("%s refuses connections to port %d.", tr.To.Name, tr.Port),
			Advice: fmt.Sprintf("The same command on %s shows where its program listens.", tr.To.Host),
		})
	}

	var others []string
	for _, l := range tr.To.Listens {
		if l.Port() == tr.Port {
			hint := "The setting is often called bind or listen."
			if !l.Addr().IsLoopback() {
				hint = "If it listens on $HOSTNAME, set HOSTNAME=0.0.0.0."
			}
			return problem.ListensOnLoopback.New(tr.To.Name, api.Finding{
				Hosts:  hosts,
				Cause:  fmt.Sprintf("The program in %s listens only on %s, which %s cannot reach.", tr.To.Name, l, tr.From.Name),
				Advice: fmt.Sprintf("Have it listen on 0.0.0.0:%d or [::]:%[1]d. %s", tr.Port, hint),
			})
		}
		others = append(others, fmt.Sprint(l.Port()))
	}

	cause := fmt.Sprintf("Nothing in %s listens on port %d", tr.To.Name, tr.Port)
	if len(others) > 0 {
		cause += "; it listens on " + list(sorted(others))
	}
	return problem.NoListener.New(tr.To.Name, api.Finding{
		Hosts:  hosts,
		Cause:  cause + ".",
		Advice: fmt.Sprintf("Check `minictl --node %s logs %s`.", tr.To.Host, tr.To.Name),
	})
}
