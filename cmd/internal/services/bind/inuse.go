package bind

import (
	"slices"

	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/runtime/volume"
)

// InUse returns the names of those volumes of a node that hold the data of an existing service. One that has just moved there
// counts before its binding has followed.
func InUse(v *object.View, node string, here []volume.Copy) (names []string) {
	exists := map[string]bool{}
	for _, s := range v.Services {
		exists[s.Spec.Name] = true
	}

	for _, b := range v.Bindings {
		if exists[b.Service] && (b.Node == node || slices.Contains(here, volume.Copy{Name: b.Volume, ID: b.ID})) {
			names = append(names, b.Volume)
		}
	}
	return names
}
