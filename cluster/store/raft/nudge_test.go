package raft

import (
	"testing"
	"testing/synctest"
	"time"
)

// A commit sends a slow spare nothing beside its entry, and yet takes effect there as soon as the spare runs.
func TestNudgeFollowsASparesEntries(t *testing.T) {
	for _, size := range []int{7, 15} {
		bubble(t, func(t *testing.T) {
			f := newCluster(t, size, MaxVoters)
			leader, spares := f.leader(), f.ids()[MaxVoters:]
			<-time.After(10 * time.Second)
			synctest.Wait()

			var releases []func()
			for _, id := range spares {
				releases = append(releases, f.hold(id))
			}
			rev := mustPut(t, leader, "a", "1")
			synctest.Wait()

			for i, id := range spares {
				if n := f.arrived(id, leader.node); n != 1 {
					t.Errorf("%d messages wait at %s, want 1", n, id)
				}

				releases[i]()
				if synctest.Wait(); f.host(id).AppliedIndex() < uint64(rev) {
					t.Errorf("%s has not applied the transaction", id)
				}
			}
		})
	}
}
