package fence

import (
	"testing"

	"github.com/containerd/errdefs"
)

// TestFence: whose past is whose, whatever the counters say.
func TestFence(t *testing.T) {
	first := Fence{Cluster: "c", Epoch: "1.a"}
	b := Fence{Cluster: "c", Epoch: "2.b", Past: []string{"1.a"}}
	x := Fence{Cluster: "c", Epoch: "2.x", Past: []string{"1.a"}}
	again := Fence{Cluster: "c", Epoch: "3.y", Past: []string{"1.a", "2.x"}}
	merged := Fence{Cluster: "c", Epoch: "2.b", Past: []string{"1.a", "2.x"}}
	for _, c := range []struct {
		what      string
		own, them Fence
		want      Relation
	}{
		{"oneself", b, b, Same},
		{"peer knows more past epochs", b, merged, Same},
		{"another cluster", b, Fence{Cluster: "d", Epoch: "2.b"}, Foreign},
		{"peer missed a takeover", b, first, Behind},
		{"peer missed two takeovers", again, first, Behind},
		{"this host missed a takeover", first, b, Ahead},
		{"both taken over", b, x, Split},
		{"split, peer has more takeovers", b, again, Split},
		{"split, this host has more takeovers", again, b, Split},
		{"peer's epoch was abandoned", merged, x, Behind},
		{"this host's epoch was abandoned", x, merged, Ahead},
		{"no epoch at all", b, Fence{Cluster: "c"}, Split},
	} {
		if got := c.own.Compare(c.them); got != c.want {
			t.Errorf("%s: %d, want %d", c.what, got, c.want)
		}
		if err := c.own.Check(c.them); (err == nil) != (c.want == Same) || err != nil && !errdefs.IsPermissionDenied(err) {
			t.Errorf("%s: %v", c.what, err)
		}
	}
}
