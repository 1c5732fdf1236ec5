package leases

import (
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
)

func TestContainersThatStartTogetherDoNotRace(t *testing.T) {
	const containers = 10
	hosts, network := newHosts(t, 1)
	h := hosts[0]

	// No claim arrives before each container has made one.
	var claims atomic.Int32
	allSent := make(chan struct{})
	h.fake.fate = func() fate {
		if claims.Add(1) == containers {
			close(allSent)
		}
		<-allSent
		return arrives
	}

	var starts sync.WaitGroup
	for i := range containers {
		starts.Go(func() {
			if _, err := h.run(t.Context(), network, fmt.Sprint("c", i)); err != nil {
				t.Error(err)
			}
		})
	}
	starts.Wait()

	if claims.Load() != containers || len(h.used()) != containers || len(h.claiming.addresses) > 0 {
		t.Errorf("%d claims for %d addresses, and %d are still being claimed", claims.Load(), len(h.used()), len(h.claiming.addresses))
	}
}
