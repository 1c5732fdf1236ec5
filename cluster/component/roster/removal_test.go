package roster

import (
	"fmt"
	"testing"

	"github.com/containerd/errdefs"

	"github.com/minictl/minictl/cluster/network/transport"
)

func TestOnlySuccessOrRejectionConfirmsARemoval(t *testing.T) {
	for _, c := range []struct {
		err  error
		want bool
	}{
		{nil, true},
		{errdefs.ErrPermissionDenied, true},
		{errdefs.ErrUnavailable, false},
		{fmt.Errorf("dial b: %w: %w", transport.ErrFenced, errdefs.ErrPermissionDenied), false},
	} {
		if got := isRemovalConfirmed(c.err); got != c.want {
			t.Errorf("isRemovalConfirmed(%v) = %v, want %v", c.err, got, c.want)
		}
	}
}
