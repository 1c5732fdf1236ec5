package doctor

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"github.com/minictl/minictl/cmd/internal/api"
)

// The kinds of findings about one container that does not reach another.
const (
	KindNoContainer = "no-container"
	KindNotRunning  = "not-running"
	KindNoNetwork   = "no-common-network"
	KindNoName      = "no-name"
	KindRows        = "rows"
	KindLost        = "packets-lost"
	KindLoopback    = "listens-on-loopback"
	KindNoListener  = "no-listener"
	KindInside      = "firewall-inside"
)

// Box is a container, as its host describes it.
type Box struct {
	Name    string           `json:"name"`
	Host    string           `json:"host"` // empty: no host has it
	Running bool             `json:"running"`
	Plugs   []Plug           `json:"plugs"`
	Listens []netip.AddrPort `json:"listens,omitempty"` // TCP
}

// Plug is a container's place on a network.
type Plug struct {
	Network string     `json:"network"`
	ID      string     `json:"id"`     // of the network
	Global  bool       `json:"global"` // all hosts have it
	Unnamed bool       `json:"unnamed,omitempty"`
	Addr    netip.Addr `json:"addr"`
}

// Journey is one packet's, from a container to another or to a port of it.
type Journey struct {
	From, To Box
	Port     uint16   // 0: any
	Deaf     []string // hosts that could not be asked whether they have the containers
	Attempt  Attempt
}

// Attempt is what became of it when it was tried inside the first container.
type Attempt struct {
	Found   []netip.Addr `json:"found"`         // for the second one's name
	Row     string       `json:"row,omitempty"` // what is wrong with the kernel's rows that lead to it
	Pings   bool         `json:"pings"`
	Contact Contact      `json:"contact,omitempty"` // at the port
}

// Meeting is the network on which both are, and the second one's address there.
func (j Journey) Meeting() (Plug, bool) {
	for _, a := range j.From.Plugs {
		for _, b := range j.To.Plugs {
			if a.ID == b.ID && !b.Unnamed {
				return b, true
			}
		}
	}
	return Plug{}, false
}

// Sets says what keeps the packet from setting out.
func (j Journey) Sets() []api.Finding {
	for _, b := range []Box{j.From, j.To} {
		switch {
		case b.Host == "":
			f := api.Finding{Kind: KindNoContainer, Severity: api.SeverityError, Cause: fmt.Sprintf("No host has a container %s.", b.Name), Cure: "minictl ps -a"}
			if len(j.Deaf) > 0 {
				f.Cause = fmt.Sprintf("No host that answers has a container %s; %s could not be asked.", b.Name, list(j.Deaf))
				f.Cure = "minictl doctor"
			}
			return []api.Finding{f}
		case !b.Running:
			return []api.Finding{{
				Kind: KindNotRunning, Severity: api.SeverityError, Hosts: []string{b.Host}, On: b.Host,
				Cause: fmt.Sprintf("%s does not run.", b.Name), Cure: "minictl start " + b.Name, Undo: "minictl stop " + b.Name,
			}}
		}
	}

	if _, ok := j.Meeting(); ok {
		return nil
	}

	f := api.Finding{
		Kind: KindNoNetwork, Severity: api.SeverityError, Hosts: concerned(j.From.Host, []string{j.To.Host}),
		Cause: fmt.Sprintf("%s and %s are on no common network where containers have names: %s is on %s, %s on %s.",
			j.From.Name, j.To.Name, j.From.Name, networks(j.From), j.To.Name, networks(j.To)),
	}

	same := j.From.Host == j.To.Host
	for _, way := range [][2]Box{{j.To, j.From}, {j.From, j.To}} {
		there, comes := way[0], way[1]
		if i := slices.IndexFunc(there.Plugs, func(p Plug) bool { return !p.Unnamed && (p.Global || same) }); i >= 0 {
			args := there.Plugs[i].Network + " " + comes.Name
			f.On, f.Cure, f.Undo = comes.Host, "minictl network connect "+args, "minictl network disconnect "+args
			return []api.Finding{f}
		}
	}

	f.Advice = fmt.Sprintf("Make one and connect both to it: minictl network create -d overlay NETWORK; then minictl network connect NETWORK %s on %s, and minictl network connect NETWORK %s on %s.",
		j.From.Name, j.From.Host, j.To.Name, j.To.Host)
	return []api.Finding{f}
}

func networks(b Box) string {
	var names []string
	for _, p := range b.Plugs {
		names = append(names, p.Network)
	}
	if len(names) == 0 {
		return "none"
	}
	return list(names)
}

// Arrives says why the packet did not arrive, though it has set out and the hosts reach each other.
func (j Journey) Arrives() []api.Finding {
	plug, _ := j.Meeting()
	a := j.Attempt
	f := api.Finding{Severity: api.SeverityError, Hosts: concerned(j.To.Host, []string{j.From.Host}), On: j.To.Host}
	switch {
	case !slices.Contains(a.Found, plug.Addr):
		f.Kind, f.On = KindNoName, j.From.Host
		f.Cause = fmt.Sprintf("%s does not find %s by its name: its resolver gives no address.", j.From.Name, j.To.Name)
		if len(a.Found) > 0 {
			f.Cause = fmt.Sprintf("%s finds another %s, at %s, and not that of %s, at %s.", j.From.Name, j.To.Name, a.Found[0], j.To.Host, plug.Addr)
		}
		f.Cure = "minictl restart " + j.From.Name
	case a.Row != "" && !a.Pings:
		f.Kind, f.On, f.Severity = KindRows, "", api.SeverityWarning
		f.Cause = fmt.Sprintf("The kernel of %s has lost its way to %s: %s.", j.From.Host, j.To.Name, a.Row)
		f.Advice = "Another program has changed what minictl made. It is made good within half a minute: minictl info then says what it was."
	case j.Port == 0 && a.Pings, a.Contact == Answered:
		return nil
	case a.Contact == Closed:
		f.Kind, f.Cause, f.Advice = j.refusal()
	case a.Pings:
		f.Kind = KindInside
		f.Cause = fmt.Sprintf("%s answers %s, but not at port %d: packet rules inside it drop the connection, or its program accepts none.", j.To.Name, j.From.Name, j.Port)
		f.Cure = "minictl logs " + j.To.Name
	default:
		f.Kind = KindLost
		f.Cause = fmt.Sprintf("Packets from %s do not come to %s (%s on %s), though their hosts reach each other.", j.From.Name, j.To.Name, plug.Addr, plug.Network)
		f.Cure = "minictl restart " + j.To.Name
	}

	if f.Cure == "" {
		f.On = ""
	}
	return []api.Finding{f}
}

// refusal is why nobody listens where a container was called.
func (j Journey) refusal() (kind, cause, advice string) {
	var others []string
	for _, l := range j.To.Listens {
		if l.Port() == j.Port {
			return KindLoopback, fmt.Sprintf("The program in %s listens on %s alone, where only %[1]s itself reaches it.", j.To.Name, l),
				fmt.Sprintf("Have it listen on 0.0.0.0:%d, or on [::]:%[1]d: most programs have a setting for that, often called bind or listen.", j.Port)
		}
		others = append(others, fmt.Sprint(l.Port()))
	}
	cause = fmt.Sprintf("Nothing in %s listens on port %d.", j.To.Name, j.Port)
	slices.Sort(others)
	if others = slices.Compact(others); len(others) > 0 {
		cause = strings.TrimSuffix(cause, ".") + fmt.Sprintf(", but on %s.", list(others))
	}
	return KindNoListener, cause, fmt.Sprintf("minictl logs %s, on %s, may say why.", j.To.Name, j.To.Host)
}
