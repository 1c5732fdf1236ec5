package raft

import (
	"context"
	"testing"
	"testing/synctest"
	"time"
)

// leaderAndFollower starts three voters.
func leaderAndFollower(t *testing.T) (f *fabric, leader *Backend, follower string) {
	t.Helper()
	f = newCluster(t, 3, 3)
	leader = f.leader()

	if follower = f.ids()[0]; follower == leader.node {
		follower = f.ids()[1]
	}
	return f, leader, follower
}

func TestReturnedFollowerCatchesUpAtOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f, leader, away := leaderAndFollower(t)

		for _, dials := range []int32{24, 27, 30} { // enough for raft's longest pause, and ending at different points of it
			f.stop(away)
			f.refused.Store(0)

			left := time.Now()
			rev := mustPut(t, leader, "a", left.String())
			eventually(t, "the leader has kept failing to reach the follower", func() bool { return f.refused.Load() >= dials })
			absence := time.Since(left)

			began := time.Now()
			if err := f.start(away, false).WaitApplied(t.Context(), uint64(rev)); err != nil {
				t.Fatal(err)
			}
			if took := time.Since(began); took > HeartbeatTimeout/2+beat { // raft's longest pause between failed heartbeats
				t.Errorf("after %v away, it took %v to catch up", absence, took)
			}
		}
	})
}

func TestRemovedFollowerIsLeftAlone(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f, leader, away := leaderAndFollower(t)

		f.stop(away)
		mustPut(t, leader, "a", "1")
		eventually(t, "the leader has kept failing to reach the follower", func() bool { return f.refused.Load() >= 10 })

		if err := leader.RemoveNode(t.Context(), away); err != nil {
			t.Fatal(err)
		}

		<-time.After(time.Minute)
		f.refused.Store(0)
		if <-time.After(time.Minute); f.refused.Load() > 0 {
			t.Errorf("%d dials in the second minute after its removal", f.refused.Load())
		}
	})
}

func TestHandingOverToAbsentFollowerStopsNoWrite(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f, leader, away := leaderAndFollower(t)

		f.stop(away)
		mustPut(t, leader, "a", "1")
		eventually(t, "the leader has kept failing to reach the follower", func() bool { return f.refused.Load() >= 20 })

		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		for range 3 {
			if err := leader.TransferLeadership(ctx, away); err == nil {
				t.Fatal("handed over to a host that is off")
			}
			if _, err := leader.Txn(ctx, put("a", "2")); err != nil {
				t.Fatal(err)
			}
		}
	})
}
