package catalog

import (
	"testing"

	"github.com/containerd/errdefs"
)

func TestPick(t *testing.T) {
	all := []*Network{{ID: "abc1", Name: "net"}, {ID: "abd2", Name: "other"}, {ID: "fff3", Name: "abc1"}, {ID: "eee4", Name: "same"}, {ID: "eee5", Name: "same"}}
	for ref, want := range map[string]string{"net": "abc1", "abc1": "abc1", "abd": "abd2", "fff3": "fff3", "other": "abd2"} {
		if n, err := Pick(all, ref); err != nil || n.ID != want {
			t.Errorf("%s: %v, %v", ref, n, err)
		}
	}

	for _, ref := range []string{"nope", ""} {
		if _, err := Pick(all, ref); !errdefs.IsNotFound(err) {
			t.Errorf("%q: %v", ref, err)
		}
	}

	for _, ref := range []string{"same", "ab", "eee"} {
		if _, err := Pick(all, ref); !errdefs.IsInvalidArgument(err) {
			t.Errorf("%q is ambiguous: %v", ref, err)
		}
	}
}
