package object

import (
	"slices"
	"strings"

	"github.com/moby/moby/api/types/swarm"
)

// NetworkName is a DNS name on one network.
type NetworkName struct {
	Network string `json:"network"` // as in the service's spec
	Name    string `json:"name"`    // lower case
}

// NameClaim records since when a service's stack has had a name. Package naming makes and compares claims.
type NameClaim struct {
	NetworkName
	// Serial is above that of all claims that existed when the stack got the name.
	Serial uint64 `json:"serial"`
}

// NamesOf returns the names that a spec gives a service on its networks: its own, its aliases and its containers' host name.
// A container name of a compose file is among the aliases.
func NamesOf(spec *swarm.ServiceSpec) (names []NetworkName) {
	onAll := []string{spec.Name}
	if c := spec.TaskTemplate.ContainerSpec; c != nil && c.Hostname != "" && !strings.Contains(c.Hostname, "{{") { // a template is no name
		onAll = append(onAll, c.Hostname)
	}

	for _, attachment := range spec.TaskTemplate.Networks {
		for _, name := range slices.Concat(onAll, attachment.Aliases) {
			if n := (NetworkName{attachment.Target, strings.ToLower(name)}); !slices.Contains(names, n) {
				names = append(names, n)
			}
		}
	}
	return names
}

// RetargetClaims follows a change of how the spec refers to a network, as from its ID to its name.
func (s *Service) RetargetClaims(from, to string) {
	s.NameClaims = slices.Clone(s.NameClaims)
	for i, claim := range s.NameClaims {
		if claim.Network == from {
			s.NameClaims[i].Network = to
		}
	}
}
