package volumes

import (
	"crypto/rand"
	"errors"

	"github.com/containerd/errdefs"

	"github.com/minictl/minictl/runtime/volume"
)

// Disown gives every volume a new identity. It is for a copy of a host, whose data must never be taken for the original's.
func (v *Volumes) Disown() error {
	var errs []error
	for _, e := range v.table.all() {
		err := v.table.amend(e, func(r *volume.Volume) { r.ID, r.Disowned = rand.Text(), rand.Text() })
		if !errdefs.IsNotFound(err) {
			errs = append(errs, err)
		}
	}
	return errors.Join(errs...)
}
