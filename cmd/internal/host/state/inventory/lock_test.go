package inventory

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/containerd/errdefs"
)

func TestAHungStepIsNotAwaitedForEver(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := &Container{}
		c.Op.Lock()
		time.AfterFunc(90*time.Second, c.Op.Unlock)

		if err := c.AwaitOp(time.Minute); !errdefs.IsUnavailable(err) {
			t.Errorf("while it hangs: %v", err)
		}
		if err := c.AwaitOp(time.Minute); err != nil || c.Op.TryLock() {
			t.Errorf("once it has ended, the lock is not taken: %v", err)
		}
	})
}
