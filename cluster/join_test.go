package cluster

import (
	"errors"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/minictl/minictl/testing/memnet"
)

// Hosts that join at once outlast a time without a leader, such as busy voters cause.
func TestJoinsOutlastElections(t *testing.T) {
	for step, outage := range map[string]time.Duration{"admit": 12 * time.Second, "join-settle": 25 * time.Second} {
		t.Run(step, func(t *testing.T) {
			dir := memDir(t)
			bubble(t, func(t *testing.T) {
				s := &simulation{t: t, net: memnet.New(), began: time.Now()}
				defer s.closeAll()

				// The voters stall when both joins have reached the step.
				var joining atomic.Bool
				var arrived atomic.Int32
				stalled := make(chan struct{})
				s.step = func(name string) error {
					if name != step || !joining.Load() {
						return nil
					}
					if arrived.Add(1) == 2 {
						s.cutOff(s.hosts[1], true)
						s.cutOff(s.hosts[2], true)
						time.AfterFunc(outage, s.healNet)
						close(stalled)
					}
					<-stalled
					return nil
				}
				s.addVoters(dir, 3)
				joining.Store(true)

				var joins sync.WaitGroup
				for _, h := range []*simHost{s.newHost(dir, 1, 3), s.newHost(dir, 1, 4)} {
					joins.Go(func() {
						if err := errors.Join(h.boot(), h.join(t.Context(), s.hosts[0])); err != nil {
							t.Errorf("%s: %v", h.cfg.Name, err)
						}
					})
				}
				joins.Wait()
			})
		})
	}
}
