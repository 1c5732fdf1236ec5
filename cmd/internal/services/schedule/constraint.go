package schedule

import (
	"github.com/minictl/minictl/cmd/internal/api/constraint"
	"github.com/minictl/minictl/cmd/internal/services/object"
)

// Meets is constraint.Meets for a stored node.
func Meets(constraints []string, n object.Node) bool { return constraint.Meets(constraints, n.Node) }
