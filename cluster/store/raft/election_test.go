package raft

import (
	"context"
	"slices"
	"testing"
	"time"

	hraft "github.com/hashicorp/raft"
	bolt "go.etcd.io/bbolt"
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

func TestShortStallsCauseNoElection(t *testing.T) {
	bubble(t, func(t *testing.T) {
		f := newCluster(t, 3, 3)
		for _, stalled := range []*Backend{f.leader(), f.aFollower()} {
			changed := stalled.leaderChanged()
			for range 20 {
				release := f.hold(stalled.node)
				<-time.After(2 * time.Second)
				release()
				<-time.After(time.Second)
			}

			select {
			case <-changed:
				t.Errorf("%s has lost its leader", stalled.node)
			default:
			}
		}
	})
}

// Raft's timers are random and cannot be seeded, so any single election may take several rounds. Hence the median.
func TestElectionsOnSlowDisks(t *testing.T) {
	for flush, limit := range map[time.Duration]time.Duration{
		0:                      9 * time.Second,
		400 * time.Millisecond: 15 * time.Second,
		time.Second:            30 * time.Second,
	} {
		t.Run(flush.String(), func(t *testing.T) {
			bubble(t, func(t *testing.T) {
				f := newCluster(t, 3, 3)
				f.flush.Store(int64(flush))

				var failovers []time.Duration
				for range 15 {
					old, survivor := f.leader(), f.aFollower()
					f.isolate(old.node, true)
					began := time.Now()
					for time.Since(began) < 5*time.Minute {
						if _, err := survivor.Txn(t.Context(), put("a", "1")); err == nil {
							break
						}
						<-time.After(time.Second)
					}
					failovers = append(failovers, time.Since(began))

					f.isolate(old.node, false)
					<-time.After(20 * time.Second)
				}

				slices.Sort(failovers)
				if failovers[len(failovers)/2] > limit || slices.Max(failovers) >= 5*time.Minute {
					t.Errorf("from the loss of the leader to the next commit: %v; want a median of at most %v", failovers, limit)
				}
			})
		})
	}
}

// The log store relies on the names and the order of the values in which raft saves a vote.
func TestVoteIsSavedInOneCommitBeforeItIsGranted(t *testing.T) {
	bubble(t, func(t *testing.T) {
		f := newCluster(t, 3, 3)
		<-time.After(time.Minute)
		voter := f.host("n2")
		f.isolate("n1", true)

		saved := func() (commit int, values []string) {
			err := voter.logs.db.View(func(tx *bolt.Tx) error {
				commit = tx.ID()
				for _, key := range []string{keyTerm, keyVoteTerm, keyVote} {
					value, _ := unseal([]byte(key), bucket(tx, bucketStable).Get([]byte(key)))
					values = append(values, string(value))
				}
				return nil
			})
			if err != nil {
				t.Fatal(err)
			}
			return commit, values
		}
		before, _ := saved()

		request := hraft.RequestVoteRequest{
			RPCHeader: hraft.RPCHeader{ProtocolVersion: hraft.ProtocolVersionMax, ID: []byte("n3"), Addr: []byte("n3")},
			Term:      99, LastLogTerm: 98, LeadershipTransfer: true,
		}
		var response hraft.RequestVoteResponse
		if err := f.host("n3").trans.RequestVote("n2", "n2", &request, &response); err != nil || !response.Granted {
			t.Fatalf("the vote: %+v, %v", response, err)
		}

		after, values := saved()
		term := string(indexKey(99))
		if after != before+1 || !slices.Equal(values, []string{term, term, "n3"}) {
			t.Errorf("%d commits have saved %q", after-before, values)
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

		ctx, cancel := context.WithTimeout(t.Context(), HeartbeatTimeout+beat)
		defer cancel()

		written := make(chan error, 1)
		go func() {
			_, err := leader.LocalTxn(ctx, put("a", "2"))
			written <- err
		}()

		<-time.After(suspectAfter + time.Millisecond)
		if state := leader.LeaderState(); state != LeaderSuspect {
			t.Errorf("state %d during the lease: callers would wait beyond their patience", state)
		}
		if _, _, err := leader.LocalRange(ctx, "a"); err == nil {
			t.Error("a fresh read is served without a majority")
		}
		if <-written == nil {
			t.Error("a write is committed without a majority")
		}

		<-ctx.Done()
		if leader.IsLeader() {
			t.Error("the leader is in office after its lease")
		}
	})
}
