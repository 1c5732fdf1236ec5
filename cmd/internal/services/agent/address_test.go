package agent

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/services/object"
)

func TestWaitForAnAddressIsNoFailure(t *testing.T) {
	for name, isFreed := range map[string]bool{"freed": true, "never freed": false} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				r := newRig(t)
				r.broken = object.AddressPendingError{Err: errors.New("held by host2")}
				r.task(swarm.TaskStateRunning)
				r.pass(10 * time.Second)
				r.with(func() { r.deeds = nil })
				if st := r.is(swarm.TaskStateStarting); st.Err != "waiting for its address: held by host2" {
					t.Errorf("it waits with %q", st.Err)
				}

				if isFreed {
					r.with(func() { r.broken = nil })
				}
				r.pass(addressTimeout)
				r.with(func() { r.deeds = nil })
				if !isFreed {
					r.is(swarm.TaskStateFailed)
				} else if st := r.is(swarm.TaskStateRunning); st.Err != "" {
					t.Errorf("it runs with the error %q", st.Err)
				}
			})
		})
	}
}
