package cluster

import (
	"context"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/testing/memnet"
)

// TestLearnerHasIt: the learner has every write that the sole voter has acknowledged, and is not waited for once it is
// gone.
func TestLearnerHasIt(t *testing.T) {
	dir := memDir(t)
	synctest.Test(t, func(t *testing.T) {
		s := &simulation{t: t, net: memnet.New(), began: time.Now()}
		defer s.closeAll()
		s.add(dir, 1, 0)
		s.add(dir, 1, 1)

		write := func(key string) time.Duration {
			began := time.Now()
			if _, err := s.hosts[0].up().LocalStore.Store().Txn(t.Context(), store.Txn{Then: []store.Op{{Key: key, Value: []byte("1")}}}); err != nil {
				t.Fatal(err)
			}
			return time.Since(began)
		}
		for i := range 200 {
			key := fmt.Sprint("x/", i)
			write(key)
			if _, ok, err := store.Get(t.Context(), s.hosts[1].up().LocalStore.Store(), key, false); err != nil || !ok {
				t.Fatalf("the learner does not have %s: %v", key, err)
			}
		}

		s.cutOff(s.hosts[1], true)
		write("x/first")
		if took := write("x/second"); took > 0 {
			t.Errorf("waited %v for a learner that is gone", took)
		}
	})
}

// TestCommandOutlastsAnElection: a command that begins between two leaders waits for the next.
func TestCommandOutlastsAnElection(t *testing.T) {
	bubble(t, func(t *testing.T) {
		all := managers(t, 3)
		unplug(all[0], true, all...)
		unplug(all[1], true, all...)
		eventually(t, "the leader is lost", func() bool { _, led := all[2].LocalStore.Leader(); return !led })
		unplug(all[0], false, all...)
		unplug(all[1], false, all...)

		ctx, cancel := all[2].LocalStore.WithLeader(t.Context(), LongLeaderWait)
		defer cancel()
		if ctx.Err() != nil && all[2].alive() == "a b c" {
			t.Errorf("it gives up at once, although all voters are up: %v", context.Cause(ctx))
		}
	})
}

// A command begins as the leader hangs, and succeeds through the next leader.
func TestCommandOutlastsAFailover(t *testing.T) {
	bubble(t, func(t *testing.T) {
		all := managers(t, 3)
		leader, follower := all[0], all[2]

		lan.Hang(leader.addr.Addr(), true)
		defer lan.Hang(leader.addr.Addr(), false)
		ctx, cancel := follower.LocalStore.WithLeader(t.Context(), LongLeaderWait)
		defer cancel()

		if _, err := follower.LocalStore.Store().Txn(ctx, store.Txn{Then: []store.Op{{Key: "x/a", Value: []byte("1")}}}); err != nil {
			t.Error(err)
		}
	})
}

func TestCommandOnACutOffHostAwaitsNoElection(t *testing.T) {
	bubble(t, func(t *testing.T) {
		all := managers(t, 3)
		unplug(all[2], true, all...)
		defer unplug(all[2], false, all...)
		ctx, cancel := all[2].LocalStore.WithLeader(t.Context(), LongLeaderWait)
		defer cancel()

		eventually(t, "the host knows that it is alone", func() bool { return all[2].alive() == "c" })
		pass(time.Second)
		if ctx.Err() == nil {
			t.Error("the command still waits")
		}
	})
}
