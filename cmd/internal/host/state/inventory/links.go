package inventory

import (
	"slices"

	"github.com/minictl/minictl/cmd/internal/api/apierror"
)

// findLinked returns the container that another one knows by an alias. inv.mu must be held.
func (inv *Inventory) findLinked(owner, alias string) (*Container, error) {
	if c := inv.byID[inv.names[owner]]; c != nil {
		spec := c.Spec()
		for id, as := range spec.BridgeLinks() {
			if target := inv.byID[id]; as == alias && target != nil {
				return target, nil
			}
		}
	}
	return nil, apierror.NotFound("No such container: %s/%s", owner, alias)
}

// LinkNames returns the names that links give to containers, such as /web/db, by the ID of the target.
func (inv *Inventory) LinkNames() map[string][]string {
	inv.mu.RLock()
	defer inv.mu.RUnlock()

	out := map[string][]string{}
	for _, c := range inv.byID {
		spec := c.Spec()
		for id, alias := range spec.BridgeLinks() {
			out[id] = append(out[id], "/"+spec.Name+"/"+alias)
		}
	}

	for _, names := range out {
		slices.Sort(names)
	}
	return out
}
