package apierror

import (
	"testing"

	"github.com/containerd/errdefs"
)

// TestText is as docker has it, wherever the class comes from.
func TestText(t *testing.T) {
	for _, c := range []struct {
		err  error
		text string
		is   func(error) bool
	}{
		{NotFound("No such container: %s", "a"), "No such container: a", errdefs.IsNotFound},
		{New(errdefs.ErrFailedPrecondition, "100%%"), "100%", errdefs.IsFailedPrecondition},
		{New(Conflict("inner"), "outer"), "outer", errdefs.IsConflict},
	} {
		if c.err.Error() != c.text || !c.is(c.err) {
			t.Errorf("%q of %v, want %q", c.err, errdefs.Resolve(c.err), c.text)
		}
	}
}
