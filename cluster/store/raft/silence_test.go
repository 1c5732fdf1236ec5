package raft

import (
	"testing"
	"time"
)

// aFollower returns a host that does not lead.
func (f *fabric) aFollower() *Backend {
	leader := f.leader()
	for _, id := range f.ids() {
		if id != leader.node {
			return f.host(id)
		}
	}
	return nil
}

func TestFollowerOutlastsSilenceOfABusyHost(t *testing.T) {
	bubble(t, func(t *testing.T) {
		f := newCluster(t, 3, 3)
		follower := f.aFollower()
		changed := follower.leaderChanged()

		for range 20 {
			release := f.hold(follower.node)
			<-time.After(busyTimeout - 2*beat)
			release()
			<-time.After(time.Second)
		}

		select {
		case <-changed:
			t.Error("the follower has given up a leader whose kernel acknowledged")
		default:
		}
	})
}

func TestFollowerGivesUpASilentLeader(t *testing.T) {
	for name, c := range map[string]struct {
		silence          func(f *fabric, follower string) (undo func())
		earliest, latest time.Duration
	}{
		"dead": {earliest: heartbeatTimeout, latest: 2 * heartbeatTimeout, silence: func(f *fabric, follower string) func() {
			f.isolate(follower, true)
			return func() { f.isolate(follower, false) }
		}},
		"hung": {earliest: busyTimeout, latest: longestSilence, silence: (*fabric).hold},
	} {
		t.Run(name, func(t *testing.T) {
			bubble(t, func(t *testing.T) {
				f := newCluster(t, 3, 3)
				follower := f.aFollower()

				for range 20 {
					changed := follower.leaderChanged()
					undo := c.silence(f, follower.node)
					<-changed
					silent := time.Since(follower.LastContact())
					undo()

					if silent < c.earliest || silent > c.latest {
						t.Fatalf("gave up after %v, want %v to %v", silent, c.earliest, c.latest)
					}
					waitLeader(t, follower)
					<-time.After(time.Second)
				}
			})
		})
	}
}
