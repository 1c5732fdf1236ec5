package volumes

import "github.com/minictl/minictl/runtime/volume"

// Copies returns the named volumes, sorted by name.
func (v *Volumes) Copies() []volume.Copy {
	out := []volume.Copy{}
	for _, e := range v.all() {
		if r := e.record(); !r.Anonymous() {
			out = append(out, r.Copy())
		}
	}
	return out
}

// Copy returns one volume, which may be anonymous.
func (v *Volumes) Copy(name string) (volume.Copy, error) {
	e := v.find(name)
	if e == nil {
		return volume.Copy{}, notFound(name)
	}
	return e.record().Copy(), nil
}
