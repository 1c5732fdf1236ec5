package volumes

import "github.com/minictl/minictl/runtime/volume"

// Copies returns the named volumes, sorted by name.
func (v *Volumes) Copies() []volume.Copy {
	out := []volume.Copy{}
	for _, e := range v.all() {
		if !e.Anonymous() {
			out = append(out, e.Copy())
		}
	}
	return out
}
