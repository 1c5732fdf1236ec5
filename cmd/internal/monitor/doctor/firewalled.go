package doctor

import (
	"fmt"
	"strings"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/firewalled"
	"github.com/minictl/minictl/cmd/internal/api/problem"
	"github.com/minictl/minictl/cmd/internal/api/untrusted"
)

// These stand for the publisher of a port if its name is not known.
const (
	SomeContainer = "a container"
	SomeService   = "a service"
)

// FirewalledFromWorker returns what counts of a worker's report on its firewall. Its words become part of a command.
func FirewalledFromWorker(reported []api.FirewalledPort) (ports []api.FirewalledPort) {
	word := untrusted.Word
	for _, p := range untrusted.First(reported, maxProblems) {
		if p.Publisher != SomeContainer && p.Publisher != SomeService {
			p.Publisher = word(p.Publisher)
		}
		if p.Family != "ip6" && p.Family != "inet" {
			p.Family = "ip"
		}
		p.Protocol, p.Extent, p.Firewall, p.Table, p.Chain = word(p.Protocol), api.PortClosed, word(p.Firewall), word(p.Table), word(p.Chain)
		p.Address = p.Address.WithZone("")
		ports = append(ports, p)
	}
	return ports
}

// NoteFirewalled returns notes on the ports that hosts' firewalls close to all.
func NoteFirewalled(ports []api.FirewalledPort) (notes []api.Finding) {
	for _, g := range firewalled.Groups(ports) {
		note := problem.PortFirewalled.New(g.Hosts[0], api.Finding{Hosts: g.Hosts, On: g.Hosts[0], Cure: g.Command})
		note.Cause, note.Advice = describeFirewalled(g)
		notes = append(notes, note)
	}
	return notes
}

// CheckFirewalled is NoteFirewalled for a user who has asked whether these very ports answer.
func CheckFirewalled(ports []api.FirewalledPort) (findings []api.Finding) {
	for _, g := range firewalled.Groups(ports) {
		f := problem.PortBlocked.New(g.Hosts[0], api.Finding{Hosts: g.Hosts, On: g.Hosts[0], Cure: g.Command})
		f.Cause, f.Advice = describeFirewalled(g)
		findings = append(findings, f)
	}
	return findings
}

func describeFirewalled(g firewalled.Group) (cause, advice string) {
	advice = g.Note
	if others := g.Hosts[1:]; len(others) > 0 {
		advice = strings.TrimSpace(fmt.Sprintf("Do the same on %s. %s", list(others), advice))
	}
	return fmt.Sprintf("The firewall of %s closes %s to other machines.", list(g.Hosts), g.Ports), advice
}
