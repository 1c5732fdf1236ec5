package raft

import (
	"context"
	"testing"
	"time"

	hraft "github.com/hashicorp/raft"
)

func TestLeaderOutlastsLateAnswers(t *testing.T) {
	bubble(t, func(t *testing.T) {
		f := newCluster(t, 3, 3)
		leader := f.leader()
		mustPut(t, leader, "a", "1")
		changed := leader.leaderChanged()

		for range 20 {
			release := f.hold(leader.node)
			<-time.After(leaseTimeout)
			release()
			<-time.After(time.Second)
		}

		select {
		case <-changed:
			t.Error("the leader has stepped down, although its followers heard it")
		default:
		}
	})
}

func TestLeaderWithoutAnswersServesNothingAndStepsDown(t *testing.T) {
	bubble(t, func(t *testing.T) {
		f := newCluster(t, 3, 3)
		leader := f.leader()
		mustPut(t, leader, "a", "1")
		for _, id := range f.ids() {
			if id != leader.node {
				release := f.hold(id)
				defer release()
			}
		}

		ctx, cancel := context.WithTimeout(t.Context(), leaseExtension+leaseTimeout+beat)
		defer cancel()

		written := make(chan error, 1)
		go func() {
			_, err := leader.LocalTxn(ctx, put("a", "2"))
			written <- err
		}()

		<-time.After(leaseTimeout + time.Millisecond)
		if state := leader.LeaderState(); state != LeaderSuspect {
			t.Errorf("state %d during the extension: callers would wait beyond their patience", state)
		}
		if _, _, err := leader.LocalRange(ctx, "a"); err == nil {
			t.Error("a fresh read is served without a majority")
		}
		if <-written == nil {
			t.Error("a write is committed without a majority")
		}

		<-ctx.Done()
		if leader.IsLeader() {
			t.Error("the leader is in office after the extended lease")
		}
	})
}

func TestOneHeartbeatIsInFlightPerFollowerAndTerm(t *testing.T) {
	bubble(t, func(t *testing.T) {
		started := 0
		extender := newLeaseExtender(func(func()) { started++ })
		extender.noteAnswer("n2", true)
		extender.noteAnswer("n3", true)

		for _, key := range []heartbeatKey{{"n2", 1}, {"n2", 1}, {"n3", 1}, {"n2", 2}, {"n2", 2}} {
			if _, err := extender.heartbeat(key.follower, key.term, nil); err != nil {
				t.Fatal(err)
			}
		}
		if started != 3 {
			t.Errorf("%d heartbeats are in flight, want 3", started)
		}
	})
}

func TestFailureEndsLeaseExtension(t *testing.T) {
	extender := newLeaseExtender(func(f func()) { go f() })
	extender.noteAnswer("n2", true)
	extender.noteAnswer("n2", false)

	_, err := extender.heartbeat("n2", 1, func(*hraft.AppendEntriesResponse) error { return errLost })
	if err == nil {
		t.Error("a follower that refuses connections counts as a contact")
	}
}
