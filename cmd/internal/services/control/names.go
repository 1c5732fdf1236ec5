package control

import (
	"slices"

	"github.com/minictl/minictl/cmd/internal/services/naming"
	"github.com/minictl/minictl/cmd/internal/services/object"
)

// WithNameClaims returns a Control whose writes give a service these claims to its names, even if no stored service has them now.
func (c *Control) WithNameClaims(claims []object.NameClaim) *Control {
	with := *c
	with.nameClaims = claims
	return &with
}

// claimNames sets the claims of a service that is about to be stored. was is nil for a new service.
func (c *Control) claimNames(s, was *object.Service, others []*object.Service) {
	stored, kept := others, c.nameClaims
	if was != nil {
		stored = append(slices.Clone(others), was)
		if unfinished(was.Update) { // an update that has not succeeded has given up no name
			kept = slices.Concat(kept, was.NameClaims)
		}
	}
	s.NameClaims = naming.Claims(s, stored, kept)
}
