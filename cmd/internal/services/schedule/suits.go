package schedule

import (
	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/services/object"
)

// Suits reports whether a node takes tasks and meets a placement, however full it is.
func Suits(n object.Node, p *swarm.Placement) bool {
	return Available(n) && (p == nil || Meets(p.Constraints, n) && Supports(p.Platforms, n.Description.Platform))
}

// Supports reports whether a placement's platforms include p.
func Supports(platforms []swarm.Platform, p swarm.Platform) bool { return runs(p, platforms) }
