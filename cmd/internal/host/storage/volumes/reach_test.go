package volumes

import (
	"testing"

	"github.com/minictl/minictl/cmd/internal/pkg/undo"
	"github.com/minictl/minictl/runtime/fstimeout"
)

// Containers that start together have all reached their volume before the first one's mount hangs.
func TestNoMountBehindOneThatHangs(t *testing.T) {
	v := open(t, t.TempDir())
	if err := v.Lifecycle.Take(user("c", false, "nas"), &undo.Steps{}); err != nil {
		t.Fatal(err)
	}

	thaw := make(chan struct{})
	defer close(thaw)
	first := v.guard.Run(v.Storage.Path("nas"), 0, func(func()) error { <-thaw; return nil })

	if second := v.Storage.mountOptions(v.table.find("nas")); !fstimeout.Is(first) || !fstimeout.Is(second) {
		t.Errorf("the first: %v; the second: %v", first, second)
	}
}
