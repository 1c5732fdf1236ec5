package cluster

import (
	"context"
	"errors"
	"os"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/containerd/errdefs"

	"github.com/minictl/minictl/cluster/data/fence"
	"github.com/minictl/minictl/cluster/network/transport"
	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cluster/store/raft"
	"github.com/minictl/minictl/testing/memnet"
)

// recover waits out the calm that a takeover needs.
func (h *host) recover(t *testing.T) {
	t.Helper()
	eventually(t, h.cfg.Name+" takes over", func() bool {
		err := h.Recovery.Recover(t.Context())
		if err != nil && !errdefs.IsFailedPrecondition(err) {
			t.Fatal(err)
		}
		return err == nil
	})
}

func (h *host) close(t *testing.T) {
	t.Helper()
	if err := h.Close(); err != nil {
		t.Fatal(err)
	}
}

// agree waits until hosts are in one epoch, all alive to each other, under one leader.
func agree(t *testing.T, hosts ...*host) {
	t.Helper()
	var want []string
	for _, h := range hosts {
		want = append(want, h.cfg.Name)
	}

	slices.Sort(want)
	eventually(t, "all agree", func() bool {
		for _, h := range hosts {
			leader, ok := h.LocalStore.Leader()
			first, _ := hosts[0].LocalStore.Leader()
			if !ok || leader != first || h.View.Epoch() != hosts[0].View.Epoch() || h.alive() != strings.Join(want, " ") {
				return false
			}
		}
		return true
	})
}

func TestRecoverRefused(t *testing.T) {
	bubble(t, func(t *testing.T) {
		a, b := newHost(t, "a"), newHost(t, "b")
		says := func(h *host, want string) {
			t.Helper()
			_, err := h.Recovery.Recoverable(t.Context())
			if !errdefs.IsFailedPrecondition(err) || !strings.Contains(err.Error(), want) {
				t.Errorf("%s: %v, want %q", h.cfg.Name, err, want)
			}
			if err := h.Recovery.Recover(t.Context()); !errdefs.IsFailedPrecondition(err) {
				t.Errorf("%s recovers: %v", h.cfg.Name, err)
			}
		}

		says(a, "a cluster of its own")
		a.init(t)
		b.join(t, a)
		epoch := a.View.Epoch()
		says(a, "is the leader already")
		says(b, "a is the leader and answers")
		a.close(t)
		says(b, "a") // it may be restarting
		if b.View.Epoch() != epoch {
			t.Errorf("epoch %s, was %s", b.View.Epoch(), epoch)
		}

		if err := b.Recovery.Rejoin(t.Context(), ""); !errdefs.IsFailedPrecondition(err) {
			t.Errorf("rejoin nothing: %v", err)
		}
	})
}

// TestRecoverBesideALeader: a host that cannot reach the leader, but reaches members that can, must not take over.
func TestRecoverBesideALeader(t *testing.T) {
	dir := memDir(t)
	synctest.Test(t, func(t *testing.T) {
		s := &simulation{t: t, net: memnet.New(), began: time.Now(), did: map[string]int{}}
		defer s.closeAll()

		s.addVoters(dir, 3)
		a, c := s.hosts[0], s.hosts[2]
		if !a.cluster.LocalStore.Leads() {
			t.Fatal("the first host does not lead")
		}

		s.net.Change(func(cuts map[memnet.Link]bool) {
			cuts[memnet.Link{a.addr.Addr(), c.addr.Addr()}], cuts[memnet.Link{c.addr.Addr(), a.addr.Addr()}] = true, true
		})

		pass(time.Minute)
		_, err := c.cluster.Recovery.Recoverable(t.Context())
		if !errdefs.IsFailedPrecondition(err) || !strings.Contains(err.Error(), "host01 is the leader, as host02 says, and this host does not hear it") {
			t.Errorf("one link is cut: %v", err)
		}

		s.cutOff(c, true)
		pass(time.Minute)
		if r, err := c.cluster.Recovery.Recoverable(t.Context()); err != nil || len(r.Missing) != 2 {
			t.Errorf("nobody is heard: %+v, %v", r, err)
		}
		if err := c.cluster.LocalStore.Backend().Close(); err != nil {
			t.Fatal(err)
		}

		if _, err := c.cluster.Recovery.Recoverable(t.Context()); !errdefs.IsFailedPrecondition(err) || !strings.Contains(err.Error(), "cannot be used") {
			t.Errorf("without a store: %v", err)
		}
	})
}

// TestLeavingDuringATakeover: a daemon dies before it has announced its Leave, and another host takes over. The host
// rejoins and then leaves, so it is not left missing.
func TestLeavingDuringATakeover(t *testing.T) {
	bubble(t, func(t *testing.T) {
		a, b := pair(t)
		if err := a.LocalStore.Synced(t.Context()); err != nil {
			t.Fatal(err)
		}

		if err := a.markLeaving(); err != nil {
			t.Fatal(err)
		}

		a.close(t)
		b.recover(t)
		a.open(t)
		eventually(t, "a has left", func() bool { return !a.View.Clustered() })
		eventually(t, "b has heard of it", func() bool { return len(b.View.Members()) == 1 && len(b.View.Status().Missing) == 0 })
	})
}

// TestTakeover is failure mode 4: the learner takes over, and the old leader returns with commits of its own. It is
// fenced off and rejoins automatically with its records. None of its commits is merged unchecked.
func TestTakeover(t *testing.T) {
	bubble(t, func(t *testing.T) {
		a, b := pair(t)
		put(t, a, "network/known", "{}")
		put(t, a, "network/removed", "{}")
		put(t, a, "address/known/10.0.0.2", `{"node":"`+string(a.View.Self().ID)+`"}`)
		if err := a.LocalStore.Synced(t.Context()); err != nil {
			t.Fatal(err)
		}

		b.close(t)
		put(t, a, "network/solo", `{"Name":"solo"}`)
		if _, err := a.Endpoints.Publish(t.Context(), []Record{record("e1", "known", 2)}, nil); err != nil {
			t.Fatal(err)
		}

		id, epoch := a.View.Self().ID, a.View.Epoch()
		a.close(t)
		b.open(t)
		b.recover(t)
		if got := b.View.Epoch(); !strings.HasPrefix(got, "2.") || !b.Partitions.RecoveryPending() {
			t.Errorf("epoch %s, cautious %v", got, b.Partitions.RecoveryPending())
		}

		put(t, b, "network/later", "{}")
		if _, err := b.LocalStore.Store().Txn(t.Context(), store.Txn{Then: []store.Op{{Key: "network/removed", Delete: true}}}); err != nil {
			t.Fatal(err)
		}
		if !has(t, b, "address/known/10.0.0.2", true) || len(b.View.Members()) != 2 {
			t.Error("what the missing host has must stay its own")
		}
		if st := b.View.Status(); !slices.Equal(st.Missing, []NodeID{id}) {
			t.Errorf("missing %v", st.Missing)
		}

		a.open(t)
		agree(t, a, b)

		// A refusal that b hears of late says nothing of a any more.
		tr := a.Peers.Session().Transport
		tr.SetFence(fence.Fence{Cluster: b.View.ID(), Epoch: epoch})
		if _, err := tr.Dial(t.Context(), string(b.View.Self().ID), transport.RPC); !errors.Is(err, transport.ErrFenced) {
			t.Errorf("a connection from the earlier epoch: %v", err)
		}
		tr.SetFence(a.local.State().Fence())
		if e := b.Peers.OtherEpochs(); len(e) > 0 {
			t.Errorf("a takes part, and b still says that it does not: %v", e)
		}
		if a.View.Epoch() == epoch || a.View.Self().ID != id {
			t.Errorf("a is %s in epoch %s", a.View.Self().ID, a.View.Epoch())
		}

		if leader, _ := a.LocalStore.Leader(); leader != b.View.Self().ID {
			t.Errorf("%s leads", leader)
		}

		eventually(t, "a follows", func() bool { return has(t, a, "network/later", false) && !has(t, a, "network/removed", false) })
		if has(t, b, "network/solo", true) {
			t.Error("what a decided alone was merged")
		}

		pairs, err := a.Partitions.UnmergedNetworks(t.Context())
		if err != nil || len(pairs) != 1 || pairs[0].Key != "network/solo" {
			t.Errorf("before: %v, %v", pairs, err)
		}

		eventually(t, "a's records are back", func() bool { r := b.Endpoints.Records("known"); return len(r) == 1 && r[0].Alive })
		if len(b.View.Status().Missing) > 0 {
			t.Error("nobody is missing any more")
		}
		if !b.Partitions.RecoveryPending() {
			t.Error("what a was given by itself is not in the Store yet")
		}
		if err := errors.Join(a.Partitions.Settled(t.Context(), a.View.Epoch()), b.Partitions.Settled(t.Context(), b.View.Epoch())); err != nil {
			t.Fatal(err)
		}

		eventually(t, "b hears that a has settled", func() bool { return !b.Partitions.RecoveryPending() })
		put(t, a, "x", "1")

		// The same again after restarts of both: it is one cluster.
		a.close(t)
		b.close(t)
		b.open(t)
		a.open(t)
		agree(t, a, b)
		later := Leftover{Pair: store.Pair{Key: "network/again", Value: []byte("{}")}} // of another takeover, while the daemon looked at the first's
		if err := errors.Join(a.stash.Update(func(list []Leftover) []Leftover { return append(list, later) }), a.Partitions.MarkMerged(t.Context(), pairs)); err != nil {
			t.Fatal(err)
		}

		if pairs, err = a.Partitions.UnmergedNetworks(t.Context()); err != nil || len(pairs) != 1 || pairs[0].Key != later.Key {
			t.Errorf("one forgotten, one new: %v, %v", pairs, err)
		}
		if err := a.Partitions.MarkMerged(t.Context(), pairs); err != nil {
			t.Fatal(err)
		}
		if pairs, err := a.Partitions.UnmergedNetworks(t.Context()); err != nil || len(pairs) > 0 {
			t.Errorf("forgotten: %v, %v", pairs, err)
		}
	})
}

// TestBothRecovered is failure mode 5: two hosts take over independently, and both report the split. The one on which
// an operator runs rejoin joins the other, as does its follower.
func TestBothRecovered(t *testing.T) {
	bubble(t, func(t *testing.T) {
		a, b := pair(t)
		c := newHost(t, "c")
		c.join(t, a)
		eventually(t, "three vote", func() bool { return a.LocalStore.IsVoter(b.View.Self().ID) && a.LocalStore.IsVoter(c.View.Self().ID) })
		put(t, a, "network/known", "{}")
		if err := a.LocalStore.Synced(t.Context()); err != nil {
			t.Fatal(err)
		}

		for _, h := range []*host{a, b, c} {
			h.close(t)
		}

		b.open(t)
		b.recover(t)
		put(t, b, "network/b", "{}")
		b.close(t)
		c.open(t)
		c.recover(t)
		put(t, c, "network/c", "{}")
		if b.View.Epoch() == c.View.Epoch() || b.View.Epoch()[:2] != c.View.Epoch()[:2] {
			t.Fatalf("epochs %s and %s", b.View.Epoch(), c.View.Epoch())
		}

		b.open(t)
		for _, h := range []*host{b, c} {
			eventually(t, h.cfg.Name+" sees the split", func() bool {
				e := h.Peers.OtherEpochs()
				return len(e) == 1 && e[0].How == fence.Split
			})
			if h.alive() != h.cfg.Name {
				t.Errorf("%s sees %s", h.cfg.Name, h.alive())
			}
		}

		if has(t, b, "network/c", true) || has(t, c, "network/b", true) {
			t.Error("merged in silence")
		}

		a.open(t) // it follows whom it meets first
		eventually(t, "a follows one of them", func() bool { return a.View.Epoch() == b.View.Epoch() || a.View.Epoch() == c.View.Epoch() })
		if err := c.Recovery.Rejoin(t.Context(), "nobody"); !errdefs.IsFailedPrecondition(err) {
			t.Errorf("rejoin nobody: %v", err)
		}
		if err := c.Recovery.Rejoin(t.Context(), "b"); err != nil {
			t.Fatal(err)
		}

		agree(t, a, b, c)
		eventually(t, "c follows b", func() bool { return has(t, c, "network/b", false) && !has(t, c, "network/c", false) })
		pairs, err := c.Partitions.UnmergedNetworks(t.Context())
		if err != nil || len(pairs) != 1 || pairs[0].Key != "network/c" {
			t.Errorf("before: %v, %v", pairs, err)
		}
	})
}

// TestTakeoverCrash ends a takeover, and a rejoining, that a daemon did not live to finish.
func TestTakeoverCrash(t *testing.T) {
	bubble(t, func(t *testing.T) {
		a, b := pair(t)
		put(t, a, "kept", "1")
		if err := a.LocalStore.Synced(t.Context()); err != nil {
			t.Fatal(err)
		}

		a.close(t)
		b.close(t)
		st, err := b.local.Dir().Load()
		if err != nil {
			t.Fatal(err)
		}

		st = st.NextEpoch()
		st.Recovering, st.Unrecorded = true, true
		if err := b.local.Dir().Save(st); err != nil {
			t.Fatal(err)
		}

		b.open(t)
		if !b.Partitions.RecoveryPending() {
			t.Error("b gives out what a may have given")
		}

		put(t, b, "x", "1")
		eventually(t, "the takeover is noted", func() bool { return slices.Equal(b.View.Status().Missing, []NodeID{a.View.Self().ID}) })
		if !has(t, b, "kept", true) || b.View.Epoch() != st.Epoch {
			t.Errorf("epoch %s, want %s", b.View.Epoch(), st.Epoch)
		}

		a.open(t)
		agree(t, a, b)
		a.close(t)
		st, err = a.local.Dir().Load()
		if err != nil {
			t.Fatal(err)
		}

		st.Rejoining = true // it has said so, and its replica is there still
		if err := a.local.Dir().Save(st); err != nil {
			t.Fatal(err)
		}

		a.open(t)
		agree(t, a, b)
		eventually(t, "a has everything", func() bool { return has(t, a, "x", false) })

		// Nothing of it comes back with the next start.
		if st, err := b.local.Dir().Load(); err != nil || st.Recovering || st.Rejoining || st.Unrecorded {
			t.Errorf("%+v, %v", st, err)
		}
		if _, err := os.Stat(b.local.Dir().Stash()); err == nil {
			t.Error("b has decided nothing alone")
		}
		if peers := a.LocalStore.Configuration(); !slices.Contains(peers, raft.Peer{ID: string(a.View.Self().ID)}) {
			t.Errorf("a is none of %v", peers)
		}
	})
}

// TestWithLeader: a pending request is canceled when the leader falls silent, and a later one at once. With a leader,
// neither is.
func TestWithLeader(t *testing.T) {
	bubble(t, func(t *testing.T) {
		a, b := pair(t)
		ctx, cancel := b.LocalStore.WithLeader(t.Context(), 100*time.Millisecond)
		defer cancel()

		put(t, b, "x", "1")
		if ctx.Err() != nil || !b.View.Status().HasLeader {
			t.Error("called off while a decides")
		}

		a.close(t)
		eventually(t, "called off", func() bool { return ctx.Err() != nil })
		if !errdefs.IsUnavailable(context.Cause(ctx)) {
			t.Errorf("cause %v", context.Cause(ctx))
		}

		eventually(t, "called off at once", func() bool {
			ctx, cancel := b.LocalStore.WithLeader(t.Context(), 100*time.Millisecond)
			defer cancel()
			return ctx.Err() != nil
		})

		if b.View.Status().HasLeader {
			t.Error("no leader")
		}

		a.open(t)
		eventually(t, "a decides again", func() bool { return b.View.Status().HasLeader })
	})
}

// TestTakeoverGoesForward: a takeover that fails after the others are fenced off is finished as soon as it can be. The replica
// may belong to this host alone already: to go back would make two leaders of one epoch.
func TestTakeoverGoesForward(t *testing.T) {
	bubble(t, func(t *testing.T) {
		a, b := pair(t)
		put(t, a, "kept", "1")
		if err := a.LocalStore.Synced(t.Context()); err != nil {
			t.Fatal(err)
		}

		a.close(t)
		eventually(t, "b may take over", func() bool {
			_, err := b.Recovery.Recoverable(t.Context())
			return err == nil
		})

		snapshots := b.local.Dir().Raft() + "/snapshots"
		if err := errors.Join(os.Rename(snapshots, snapshots+".away"), os.WriteFile(snapshots, nil, 0o600)); err != nil {
			t.Fatal(err)
		}

		if err := b.Recovery.Recover(t.Context()); err == nil {
			t.Error("taken over without a place for the replica")
		}
		if !strings.HasPrefix(b.View.Epoch(), "2.") || !b.Partitions.RecoveryPending() {
			t.Errorf("epoch %s, cautious %v", b.View.Epoch(), b.Partitions.RecoveryPending())
		}
		if err := errors.Join(os.Remove(snapshots), os.Rename(snapshots+".away", snapshots)); err != nil {
			t.Fatal(err)
		}

		eventually(t, "the takeover is finished and noted", func() bool {
			leader, led := b.LocalStore.Leader()
			return led && leader == b.View.Self().ID && slices.Equal(b.View.Status().Missing, []NodeID{a.View.Self().ID})
		})

		if !has(t, b, "kept", true) {
			t.Error("b has lost what it had")
		}

		a.open(t)
		agree(t, a, b)
	})
}

// TestJoinedWhileAway: hosts that joined while the recovering host was away are unknown to it until a host that knew
// them rejoins. They then count as missing and rejoin in turn. Once removed, they are not introduced again.
func TestJoinedWhileAway(t *testing.T) {
	bubble(t, func(t *testing.T) {
		a, b := pair(t)
		b.close(t)
		c, d, e := newHost(t, "c"), newHost(t, "d"), newHost(t, "e")
		for _, h := range []*host{c, d, e} {
			h.join(t, a)
		}

		put(t, a, "network/made", `{"Name":"made"}`)
		eventually(t, "those who are there have all", func() bool { return a.LocalStore.Synced(t.Context()) == nil })
		for _, h := range []*host{a, c, d, e} {
			h.close(t)
		}

		gone := d.View.Self().ID
		b.open(t)
		b.recover(t)
		c.open(t)

		eventually(t, "c is told what it waits for", func() bool {
			return strings.Contains(c.Peers.Refused(), "admitted once a host that knows it has rejoined; else this host is not a member")
		})

		c.close(t)
		a.open(t)
		agree(t, a, b)
		missing := []NodeID{c.View.Self().ID, d.View.Self().ID, e.View.Self().ID}
		slices.Sort(missing)
		if err := b.Partitions.Settled(t.Context(), b.View.Epoch()); err != nil {
			t.Fatal(err)
		}

		eventually(t, "b hears of those who joined", func() bool {
			got := b.View.Status().Missing
			slices.Sort(got)
			return slices.Equal(got, missing)
		})

		if err := a.Partitions.Settled(t.Context(), a.View.Epoch()); err != nil || !b.Partitions.RecoveryPending() {
			t.Errorf("nobody has heard what these have decided: %v", err)
		}
		if err := a.Membership.Leave(t.Context(), false); !errdefs.IsUnavailable(err) || !strings.Contains(err.Error(), "1 networks created in this host's partition before a takeover are not merged yet") {
			t.Errorf("a leaves, and only it knows of a network: %v", err)
		}
		if err := a.Partitions.Settled(t.Context(), "1.earlier"); !errdefs.IsUnavailable(err) {
			t.Errorf("what was looked at in another epoch settles: %v", err)
		}

		if st := a.local.State(); len(st.Abandoned) != 1 || st.Abandoned[0].Epoch == "" {
			t.Errorf("a has given up %v", st.Abandoned)
		}

		pairs, err := a.Partitions.UnmergedNetworks(t.Context())
		if err != nil || len(pairs) != 1 || pairs[0].Key != "network/made" {
			t.Fatalf("before: %v, %v", pairs, err)
		}

		put(t, a, pairs[0].Key, string(pairs[0].Value))
		if err := a.Partitions.MarkMerged(t.Context(), pairs); err != nil {
			t.Fatal(err)
		}
		if err := a.Partitions.Settled(t.Context(), a.View.Epoch()); err != nil || len(a.local.State().Abandoned) > 0 {
			t.Errorf("a has not told of %v: %v", a.local.State().Abandoned, err)
		}

		c.open(t)
		agree(t, a, b, c)
		if err := b.Membership.Remove(t.Context(), "d", false); err != nil {
			t.Fatal(err)
		}
		if _, err := b.LocalStore.Store().Txn(t.Context(), store.Txn{Then: []store.Op{{Key: "network/made", Delete: true}}}); err != nil {
			t.Fatal(err)
		}

		e.open(t)
		agree(t, a, b, c, e)
		if err := errors.Join(c.Partitions.Settled(t.Context(), c.View.Epoch()), e.Partitions.Settled(t.Context(), e.View.Epoch())); err != nil {
			t.Fatal(err)
		}
		if pairs, err := e.Partitions.UnmergedNetworks(t.Context()); err != nil || len(pairs) > 0 {
			t.Errorf("what was removed comes again: %v, %v", pairs, err)
		}

		eventually(t, "all have settled", func() bool { return !b.Partitions.RecoveryPending() })
		if _, known := b.local.Known()[gone]; known || len(b.View.Members()) != 4 {
			t.Errorf("members %v", b.View.Members())
		}
	})
}
