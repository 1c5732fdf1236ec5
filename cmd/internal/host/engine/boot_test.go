package engine

import (
	"testing"
	"testing/synctest"
	"time"
)

func TestAwaitBoot(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		waited := func(starts ...<-chan struct{}) time.Duration {
			began := time.Now()
			(&Lifecycle{booting: starts}).AwaitBoot(t.Context())
			return time.Since(began)
		}

		slow, stuck := make(chan struct{}), make(chan struct{})
		time.AfterFunc(time.Second, func() { close(slow) })
		if got := waited(slow); got != time.Second {
			t.Errorf("waited %v for a start of one second", got)
		}
		if got := waited(stuck, stuck); got != bootWait {
			t.Errorf("waited %v for starts that need the API", got)
		}
	})
}
