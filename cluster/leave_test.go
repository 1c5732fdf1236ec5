package cluster

import (
	"errors"
	"os"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/containerd/errdefs"

	"github.com/minictl/minictl/cluster/data/keyspace"
	"github.com/minictl/minictl/cluster/data/node"
	"github.com/minictl/minictl/cluster/data/statedir"
	"github.com/minictl/minictl/cluster/replica/voters"
	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/testing/memnet"
)

// A leaving host whose successor has left first is the leader again. It must keep the store for the members that are down.
func TestLeaderDoesNotConfirmItsOwnLeave(t *testing.T) {
	dir := memDir(t)
	synctest.Test(t, func(t *testing.T) {
		s := &simulation{t: t, net: memnet.New(), began: time.Now()}
		defer s.closeAll()
		s.add(dir, 1, 0)
		s.add(dir, 1, 1)

		c := s.hosts[0].up()
		s.crash(s.hosts[1])
		eventually(t, "the other is down", func() bool { return len(c.Peers.Live()) == 0 })

		if err := c.roster.RequestRemoval(t.Context(), c.Peers, c.View.Self().ID); !errdefs.IsUnavailable(err) {
			t.Errorf("asked to be forgotten: %v", err)
		}
	})
}

// TestLeaveThatEndsHalfWay: a host was dropped from raft but not from the node table.
func TestLeaveThatEndsHalfWay(t *testing.T) {
	bubble(t, func(t *testing.T) {
		a, b := pair(t)
		if err := a.LocalStore.Backend().(voters.Quorum).RemoveNode(t.Context(), string(b.View.Self().ID)); err != nil {
			t.Fatal(err)
		}
		put(t, a, "network/later", "{}")
		eventually(t, "b follows again", func() bool { return has(t, b, "network/later", false) })
	})
}

func TestLearnerLeaves(t *testing.T) {
	bubble(t, func(t *testing.T) {
		a, b := pair(t)
		old := b.View.Self().ID
		put(t, a, "address/n/10.0.0.2", `{"node":"`+string(a.View.Self().ID)+`"}`)
		put(t, b, "address/n/10.0.0.3", `{"node":"`+string(old)+`"}`)
		if err := node.PutSpec(t.Context(), a.LocalStore.Store(), old, NodeSpec{Labels: map[string]string{"a": "b"}}); err != nil {
			t.Fatal(err)
		}

		if _, err := b.Endpoints.Publish(t.Context(), []Record{record("e1", "n", 3)}, nil); err != nil {
			t.Fatal(err)
		}

		start := time.Now()
		if err := b.Membership.Leave(t.Context(), false); err != nil {
			t.Fatal(err)
		}

		t.Logf("left in %v", time.Since(start))
		eventually(t, "a forgets b", func() bool { return len(a.View.Members()) == 1 && len(a.Endpoints.Records("n")) == 0 })
		if !has(t, a, "address/n/10.0.0.2", true) || has(t, a, "address/n/10.0.0.3", true) {
			t.Error("addresses: the leaver's must go, the others stay")
		}
		if has(t, a, node.Key(old), true) || has(t, a, node.NameKey("b"), true) || has(t, a, node.SpecKey(old), true) {
			t.Error("the node's records are there still")
		}

		if b.View.Clustered() || b.View.Self().ID == old || b.View.ID() == a.View.ID() || has(t, b, keyspace.CA, false) || len(b.Endpoints.Records("n")) != 0 {
			t.Error("b has kept something")
		}

		put(t, b, "x", "alone again")
		put(t, a, "x", "alone too")
		b.join(t, a) // the name is free
		if got := a.alive(); got != "a b" {
			t.Errorf("after the second join a sees %q", got)
		}
	})
}

func TestLeaderLeaves(t *testing.T) {
	bubble(t, func(t *testing.T) {
		a, b := pair(t)
		put(t, a, "network/n", "{}")
		start := time.Now()
		if err := a.Membership.Leave(t.Context(), false); err != nil {
			t.Fatal(err)
		}

		t.Logf("left in %v", time.Since(start))
		put(t, b, "y", "1")
		if !has(t, b, "network/n", true) {
			t.Error("what was decided is gone with the leader")
		}

		eventually(t, "b is alone and leads", func() bool {
			m := b.View.Members()
			return len(m) == 1 && m[0].Leader && m[0].Voter
		})

		if err := b.Membership.Leave(t.Context(), false); err != nil { // the last one
			t.Fatal(err)
		}
		if b.View.Clustered() || has(t, b, "network/n", false) {
			t.Error("the last one kept its cluster")
		}
	})
}

func TestLeaveByForce(t *testing.T) {
	bubble(t, func(t *testing.T) {
		a, b := pair(t)
		if err := a.Close(); err != nil {
			t.Fatal(err)
		}

		eventually(t, "b marks a dead", func() bool { return b.alive() == "b" })
		if err := b.Membership.Leave(t.Context(), true); err != nil {
			t.Fatal(err)
		}

		put(t, b, "x", "1")
		a.open(t)
		if got := len(a.View.Members()); got != 2 {
			t.Errorf("a must still list the one that went without a word, has %d", got)
		}
		if err := b.Membership.Join(t.Context(), b.options(a.token(t), a)); !errdefs.IsAlreadyExists(err) || !strings.Contains(err.Error(), "minictl node rm") {
			t.Errorf("its name is taken by its own ghost: %v", err)
		}

		if err := a.Membership.Remove(t.Context(), "a", false); !errdefs.IsFailedPrecondition(err) {
			t.Errorf("remove a live node: %v", err)
		}
		if err := a.Membership.Remove(t.Context(), "nobody", false); !errdefs.IsNotFound(err) {
			t.Errorf("remove nobody: %v", err)
		}
		if err := a.Membership.Remove(t.Context(), "b", false); err != nil {
			t.Fatal(err)
		}

		b.join(t, a)
		if got := a.alive(); got != "a b" {
			t.Errorf("a sees %q", got)
		}
	})
}

// The last member needs no confirmation from another.
func TestLastMembersInterruptedLeaveIsFinished(t *testing.T) {
	bubble(t, func(t *testing.T) {
		a := newHost(t, "a")
		a.init(t)
		if err := errors.Join(a.markLeaving(), a.Close()); err != nil {
			t.Fatal(err)
		}
		a.open(t)
		eventually(t, "a is alone", func() bool { return !a.View.Clustered() })
	})
}

// A host that cannot persist that it is leaving must not announce it.
func TestLeaveThatCannotBeNotedTellsNobody(t *testing.T) {
	bubble(t, func(t *testing.T) {
		a, b := pair(t)
		file := b.local.Dir().StateFile()
		eventually(t, "a directory is in the file's place", func() bool { return os.Remove(file) == nil && os.Mkdir(file, 0o700) == nil })

		err := b.Membership.Leave(t.Context(), false)
		if err == nil {
			t.Fatal("left, and nothing is written down")
		}

		if !has(t, a, node.Key(b.View.Self().ID), true) || !b.View.Clustered() {
			t.Errorf("the others have been told: %v", err)
		}
	})
}

// The first reply may be lost, and the retry then comes from a non-member.
func TestLeaveOfANodeThatIsForgottenAlready(t *testing.T) {
	bubble(t, func(t *testing.T) {
		a, b := pair(t)
		if err := node.Remove(t.Context(), a.LocalStore.Store(), b.View.Self().ID); err != nil {
			t.Fatal(err)
		}
		eventually(t, "a does not know b", func() bool { return len(a.local.Known()) == 1 })
		b.Peers.Session().Transport.Drop(string(a.View.Self().ID))
		if err := b.Membership.Leave(t.Context(), false); err != nil {
			t.Errorf("leave: %v", err)
		}
	})
}

// TestLeaveOnAFullDisk: a host that cannot set up a store of its own after it has left does so when it can.
func TestLeaveOnAFullDisk(t *testing.T) {
	bubble(t, func(t *testing.T) {
		a, b := newHost(t, "a"), newHost(t, "b")
		a.init(t)
		b.close(t)
		var raft string
		b.cfg.Step = func(step string) error {
			if step == "leave-afresh" && raft == "" {
				raft = b.local.Dir().Raft()
				return os.WriteFile(raft, nil, 0o600)
			}
			return nil
		}

		b.open(t)
		b.join(t, a)
		if err := b.Membership.Leave(t.Context(), false); err == nil {
			t.Error("left without a place for the replica")
		}
		if err := os.Remove(raft); err != nil {
			t.Fatal(err)
		}

		eventually(t, "b is alone and decides", func() bool {
			_, err := b.LocalStore.Store().Txn(t.Context(), store.Txn{Then: []store.Op{{Key: "x", Value: []byte("1")}}})
			return err == nil && !b.View.Clustered()
		})

		b.join(t, a)
		agree(t, a, b)
	})
}

// markLeaving saves the state of a daemon that has begun to leave.
func (h *host) markLeaving() error {
	return h.local.Update(func(state *statedir.State) { state.Leaving = true })
}
