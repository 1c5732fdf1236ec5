package control

import (
	"context"
	"fmt"

	"github.com/minictl/minictl/cmd/internal/services/object"
)

// Recreate adds a service from an off-site backup, with its ID, its pinned image and its claims to names. The service gets new virtual
// IPs.
func (c *Control) Recreate(ctx context.Context, saved *object.Service) error {
	// The backup refers to networks by name.
	resolved := *saved
	if _, err := c.Checker().networks(ctx, &resolved.Spec); err != nil {
		return fmt.Errorf("%w: %w", errNetworks, err)
	}
	for i, attachment := range saved.Spec.TaskTemplate.Networks {
		resolved.RetargetClaims(attachment.Target, resolved.Spec.TaskTemplate.Networks[i].Target)
	}
	return c.WithNameClaims(resolved.NameClaims).keep(ctx, &resolved)
}
