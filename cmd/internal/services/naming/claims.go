// Package naming decides whose a DNS name is if the services of several stacks have it. It is pure.
//
// The asker's own stack comes first, then the service whose full name it is, and then the stack that had the name first on that
// network. Services outside of any stack share one place in that order, under the empty name.
//
// "First" is stored with each service as its object.NameClaim list, so that every host finds the same order, whatever runs.
// claims.go makes those claims when a service is written. table.go reads them, for the resolver, doctor and a deploy's plan.
package naming

import (
	"slices"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/services/object"
)

// Claims returns the claims to store with a service. A name keeps the earliest claim that the service's stack has to it, among the
// stored services and in kept. Any other name gets a claim after all existing ones. stored includes the service as it was, if it exists.
func Claims(s *object.Service, stored []*object.Service, kept []object.NameClaim) (claims []object.NameClaim) {
	earlier := slices.Clone(kept)
	var lastSerial uint64
	for _, other := range stored {
		if other.ID == s.ID || stackOf(other) == stackOf(s) {
			earlier = append(earlier, claimsInUse(other)...)
		}
		for _, claim := range other.NameClaims {
			lastSerial = max(lastSerial, claim.Serial)
		}
	}

	serials := map[object.NetworkName]uint64{}
	for _, claim := range earlier {
		if serial, isKnown := serials[claim.NetworkName]; !isKnown || claim.Serial < serial {
			serials[claim.NetworkName] = claim.Serial
		}
	}

	names := object.NamesOf(&s.Spec)
	for _, name := range names {
		serial, isKnown := serials[name]
		if !isKnown {
			serial = lastSerial + 1
		}
		claims = append(claims, object.NameClaim{NetworkName: name, Serial: serial})
	}

	// If the update fails, the leader restores the previous spec, whose names must then have their old places.
	if s.Previous != nil {
		for _, name := range object.NamesOf(s.Previous) {
			if serial, isKnown := serials[name]; isKnown && !slices.Contains(names, name) {
				claims = append(claims, object.NameClaim{NetworkName: name, Serial: serial})
			}
		}
	}
	return claims
}

// ClaimsOfStack returns the claims to the names that a stack's services have now.
func ClaimsOfStack(stack string, services []*object.Service) (claims []object.NameClaim) {
	for _, s := range services {
		if stackOf(s) == stack {
			claims = append(claims, claimsInUse(s)...)
		}
	}
	return claims
}

// claimsInUse returns a service's claims, without those to the names that its last update has given up.
func claimsInUse(s *object.Service) []object.NameClaim {
	names := object.NamesOf(&s.Spec)
	return slices.DeleteFunc(slices.Clone(s.NameClaims), func(claim object.NameClaim) bool {
		return !slices.Contains(names, claim.NetworkName)
	})
}

func stackOf(s *object.Service) string { return s.Spec.Labels[api.LabelStack] }
