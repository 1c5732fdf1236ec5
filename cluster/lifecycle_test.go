package cluster

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/netip"
	"os"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/containerd/errdefs"

	"github.com/minictl/minictl/cluster/identity"
	"github.com/minictl/minictl/cluster/keyspace"
	"github.com/minictl/minictl/cluster/node"
	"github.com/minictl/minictl/cluster/records"
	"github.com/minictl/minictl/cluster/rpc"
	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cluster/trust"
	"github.com/minictl/minictl/cluster/voters"
)

func put(t *testing.T, h *host, key, value string) {
	t.Helper()
	if _, err := h.Replica.Store().Txn(t.Context(), store.Txn{Then: []store.Op{{Key: key, Value: []byte(value)}}}); err != nil {
		t.Fatalf("%s puts %s: %v", h.cfg.Name, key, err)
	}
}

func has(t *testing.T, h *host, key string, fresh bool) bool {
	t.Helper()
	_, ok, err := store.Get(t.Context(), h.Replica.Store(), key, fresh)
	if err != nil {
		t.Fatalf("%s gets %s: %v", h.cfg.Name, key, err)
	}
	return ok
}

func pair(t *testing.T, configureB ...func(*Config)) (a, b *host) {
	t.Helper()
	a, b = newHost(t, "a"), newHost(t, "b", configureB...)
	a.init(t)
	b.join(t, a)
	if len(a.Peers.Live()) != 1 { // or what it publishes now would be said to be everywhere, and not be on b
		t.Error("b has joined and is not alive to a")
	}
	return a, b
}

func TestJoinRefused(t *testing.T) {
	t.Parallel()
	a, b, other := newHost(t, "a"), newHost(t, "b"), newHost(t, "other")
	a.init(t)
	other.init(t)
	good := a.token(t)
	parsed, err := identity.ParseToken(good)
	if err != nil {
		t.Fatal(err)
	}

	expired := parsed
	expired.Expires = time.Now().Add(-2 * time.Hour).Truncate(time.Second)

	// The secret has expired in the store, the token's text says otherwise.
	late, err := identity.NewToken(a.Peers.Session().Transport.Credentials().CA, time.Now().Add(time.Hour))
	if err != nil {
		t.Fatal(err)
	}

	value, _ := json.Marshal(trust.StoredToken{Secret: late.Secret, Expires: time.Now().Add(-time.Minute)})
	put(t, a, keyspace.TokenPrefix+late.ID(), string(value))
	unknown, err := identity.NewToken(a.Peers.Session().Transport.Credentials().CA, time.Now().Add(time.Hour))
	if err != nil {
		t.Fatal(err)
	}

	nobody := freePort(t).String()
	for name, tc := range map[string]struct {
		token, remote string
		class         func(error) bool
		says          []string
	}{
		"damaged":         {good[:20], a.addr.String(), errdefs.IsInvalidArgument, []string{"not a join token", "minictl cluster token"}},
		"expired":         {expired.String(), a.addr.String(), errdefs.IsFailedPrecondition, []string{"expired 2h0m", "minictl cluster token --rotate"}},
		"expired there":   {late.String(), a.addr.String(), errdefs.IsFailedPrecondition, []string{"expired", "minictl cluster token --rotate"}},
		"replaced":        {unknown.String(), a.addr.String(), errdefs.IsPermissionDenied, []string{"has been replaced", "minictl cluster token"}},
		"foreign":         {good, other.addr.String(), errdefs.IsPermissionDenied, []string{"of another cluster", other.addr.String()}},
		"nobody there":    {good, nobody, errdefs.IsUnavailable, []string{"no member of a cluster answers at " + nobody, "7946"}},
		"no such host":    {good, "no.such.host.invalid", errdefs.IsUnavailable, []string{"no member of a cluster answers at no.such.host.invalid:7946"}},
		"not a cluster's": {good, b.addr.String(), errdefs.IsUnavailable, []string{"no member"}},
	} {
		err := b.Membership.Join(t.Context(), JoinOptions{Token: tc.token, Remote: tc.remote, InitOptions: InitOptions{Advertise: b.addr}})
		if err == nil || !tc.class(err) {
			t.Errorf("%s: err = %v", name, err)
			continue
		}
		for _, s := range tc.says {
			if !strings.Contains(err.Error(), s) {
				t.Errorf("%s: %q does not say %q", name, err, s)
			}
		}
		if strings.Contains(err.Error(), nobody+": dial") {
			t.Errorf("%s: %q names the address again", name, err)
		}
	}

	if b.View.Clustered() || b.Peers.Session() != nil || len(a.View.Members()) != 1 {
		t.Errorf("after refusals: b clustered %v, a has %v", b.View.Clustered(), names(a.View.Members()))
	}

	for _, kind := range []string{"secret", "config", "service", "network"} {
		put(t, b, kind+"/123", `{"Name":"mine"}`)
		err = b.Membership.Join(t.Context(), b.options(good, a))
		if !errdefs.IsFailedPrecondition(err) || !strings.Contains(err.Error(), "minictl "+kind+" rm mine") {
			t.Errorf("with a %s of its own: %v", kind, err)
		}
	}

	err = a.Membership.Join(t.Context(), a.options(other.token(t), other))
	if !errdefs.IsFailedPrecondition(err) || !strings.Contains(err.Error(), "minictl cluster leave") {
		t.Errorf("in a cluster already: %v", err)
	}
}

func TestDuplicateName(t *testing.T) {
	t.Parallel()
	a, b := newHost(t, "a"), newHost(t, "A") // names differ by case only, and DNS names are not told apart by it
	a.init(t)
	id := b.View.Self().ID
	err := b.Membership.Join(t.Context(), b.options(a.token(t), a))
	if !errdefs.IsAlreadyExists(err) || !strings.Contains(err.Error(), "--node-name") || !strings.Contains(err.Error(), a.addr.Addr().String()) {
		t.Fatalf("err = %v", err)
	}
	if b.View.Clustered() || len(a.View.Members()) != 1 || b.View.Self().ID != id {
		t.Error("the refused join left traces")
	}
	put(t, b, "x", "1")
}

func TestTwoJoinsAtOnce(t *testing.T) {
	t.Parallel()
	a := newHost(t, "a")
	a.init(t)
	token := a.token(t)
	hosts := []*host{newHost(t, "b"), newHost(t, "c"), newHost(t, "same"), newHost(t, "same")}
	errs := make(chan error, len(hosts))
	for _, h := range hosts {
		go func() { errs <- h.Membership.Join(context.Background(), h.options(token, a)) }()
	}

	taken := 0
	for range hosts {
		if err := <-errs; errdefs.IsAlreadyExists(err) {
			taken++
		} else if err != nil {
			t.Error(err)
		}
	}

	if taken != 1 {
		t.Errorf("%d of two hosts with one name were refused", taken)
	}

	for _, h := range append(hosts, a) {
		if h.View.Clustered() {
			eventually(t, h.cfg.Name+" sees all", func() bool { return h.alive() == "a b c same" })
		}
	}
}

func TestJoinThroughALearner(t *testing.T) {
	t.Parallel()
	a, b := pair(t)
	c := newHost(t, "c")
	if _, err := a.Endpoints.Publish(t.Context(), []Record{record("e1", "n", 2)}, nil); err != nil {
		t.Fatal(err)
	}

	if err := c.Membership.Join(t.Context(), c.options(b.token(t), b)); err != nil {
		t.Fatal(err)
	}
	if got := c.alive(); got != "a b c" {
		t.Errorf("c sees %q", got)
	}
	if got := c.Endpoints.Records("n"); len(got) != 1 || got[0].Owner != a.View.Self().ID || !got[0].Alive {
		t.Errorf("c's records: %+v", got)
	}

	if missing, err := c.Endpoints.Publish(t.Context(), []Record{record("e3", "n", 4)}, nil); err != nil || missing != nil {
		t.Errorf("publish right after joining: %v, %v", missing, err)
	}
	if len(a.Endpoints.Records("n")) != 2 || len(b.Endpoints.Records("n")) != 2 {
		t.Errorf("a has %+v, b %+v", a.Endpoints.Records("n"), b.Endpoints.Records("n"))
	}

	eventually(t, "three vote", func() bool {
		n := 0
		for _, m := range a.View.Members() {
			if m.Voter {
				n++
			}
		}
		return n == 3
	})
}

func TestFailureAndReturn(t *testing.T) {
	t.Parallel()
	a, b := pair(t)
	if missing, err := b.Endpoints.Publish(t.Context(), []Record{record("e1", "n", 2)}, nil); err != nil || missing != nil {
		t.Fatal(missing, err)
	}

	if err := b.Close(); err != nil {
		t.Fatal(err)
	}

	start := time.Now()
	eventually(t, "a marks b dead", func() bool { return a.alive() == "a" })
	t.Logf("marked dead after %v", time.Since(start))                    // the promise, 5 s, is held in gossip's bubbles
	if got := a.Endpoints.Records("n"); len(got) != 1 || !got[0].Alive { // see TestDaemonAway
		t.Errorf("records of a host whose daemon alone is away: %+v", got)
	}

	if missing, err := a.Endpoints.Publish(t.Context(), []Record{record("e2", "n", 3)}, nil); err != nil || missing != nil {
		t.Errorf("publish without the dead: %v, %v", missing, err)
	}

	put(t, a, "network/new", "{}")
	b.open(t)
	eventually(t, "both are up", func() bool { return a.alive() == "a b" && b.alive() == "a b" })
	eventually(t, "records are back on both", func() bool {
		ra, rb := a.Endpoints.Records("n"), b.Endpoints.Records("n")
		return len(ra) == 2 && ra[0].Alive && ra[1].Alive && len(rb) == 2 && rb[0].Alive && rb[1].Alive
	})
	eventually(t, "b's replica caught up", func() bool { return has(t, b, "network/new", false) })
}

func TestRestartAloneWithoutTheLeader(t *testing.T) {
	t.Parallel()
	a, b := pair(t)
	put(t, a, "network/n", "{}")
	if err := a.Replica.Synced(t.Context()); err != nil {
		t.Fatal(err)
	}

	for _, h := range []*host{a, b} {
		if err := h.Close(); err != nil {
			t.Fatal(err)
		}
	}

	b.open(t)
	if !b.View.Clustered() || !has(t, b, "network/n", false) {
		t.Error("the learner forgot what it knew")
	}
	if got := names(b.View.Members()); strings.Join(got, " ") != "a b" {
		t.Errorf("b knows %v", got)
	}

	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()

	if _, err := b.Replica.Store().Txn(ctx, store.Txn{Then: []store.Op{{Key: "x"}}}); !errdefs.IsUnavailable(err) {
		t.Errorf("write without a leader: %v", err)
	}
	if err := b.Membership.Leave(ctx, false); !errdefs.IsUnavailable(err) || !strings.Contains(err.Error(), "--force") || !b.View.Clustered() {
		t.Errorf("leave unheard: %v", err)
	}

	a.open(t)
	eventually(t, "both found each other", func() bool { return a.alive() == "a b" && b.alive() == "a b" })
	eventually(t, "b writes through a", func() bool {
		_, err := b.Replica.Store().Txn(ctx, store.Txn{Then: []store.Op{{Key: "x", Value: []byte("1")}}})
		return err == nil
	})
}

// TestOthersCameWhileAway: while one of three hosts is down, another is replaced and the new one leads. The returning
// host learns of it from the third, even if the gossip key has changed.
func TestOthersCameWhileAway(t *testing.T) {
	t.Parallel()
	for _, rotated := range []bool{false, true} {
		t.Run(fmt.Sprintf("another gossip key %v", rotated), func(t *testing.T) {
			t.Parallel()
			othersCameWhileAway(t, rotated)
		})
	}
}

func othersCameWhileAway(t *testing.T, rotated bool) {
	a, b, c, d := newHost(t, "a"), newHost(t, "b"), newHost(t, "c"), newHost(t, "d")
	a.init(t)
	b.join(t, a)
	c.join(t, a)
	agree(t, a, b, c)
	c.close(t)
	d.join(t, a)
	eventually(t, "b leaves", func() bool { return b.Membership.Leave(t.Context(), false) == nil })

	eventually(t, "d leads", func() bool {
		if a.Replica.IsVoter(d.View.Self().ID) {
			_ = a.Replica.Backend().(voters.Quorum).TransferLeadership(t.Context(), string(d.View.Self().ID)) // tried again
		}
		leader, _ := a.Replica.Leader()
		return leader == d.View.Self().ID
	})

	if rotated {
		key, err := json.Marshal([][]byte{bytes.Repeat([]byte{7}, trust.GossipKeySize)})
		if err != nil {
			t.Fatal(err)
		}
		put(t, a, keyspace.GossipKeys, string(key))
	}

	c.open(t)
	agree(t, a, c, d)
}

// TestLeaveThatEndsHalfWay: a host was dropped from raft but not from the node table.
func TestLeaveThatEndsHalfWay(t *testing.T) {
	t.Parallel()
	a, b := pair(t)
	if err := a.Replica.Backend().(voters.Quorum).RemoveNode(t.Context(), string(b.View.Self().ID)); err != nil {
		t.Fatal(err)
	}
	put(t, a, "network/later", "{}")
	eventually(t, "b follows again", func() bool { return has(t, b, "network/later", false) })
}

// TestRemovedIsTooLate: what a host asks for while the others remove it has happened before that, or not at all.
func TestRemovedIsTooLate(t *testing.T) {
	t.Parallel()
	a, b := pair(t)
	id := b.View.Self().ID
	var asking sync.WaitGroup
	stop := make(chan struct{})
	started := make(chan struct{}, 8)
	for i := range 8 {
		asking.Go(func() {
			for n := 0; ; n++ {
				select {
				case <-stop:
					return
				default:
				}

				ctx, cancel := context.WithTimeout(t.Context(), time.Second)
				key := fmt.Sprintf("address/n/%d-%d", i, n)
				_, err := b.Replica.Store().Txn(ctx, store.Txn{If: []store.Cond{{Key: key}}, Then: []store.Op{{Key: key, Value: []byte(`{"node":"` + string(id) + `"}`)}}})
				cancel()
				if n == 0 {
					started <- struct{}{}
				}
				if err != nil {
					return
				}
			}
		})
	}

	for range 8 {
		<-started
	}

	gone, err := a.Replica.Store().Txn(t.Context(), store.Txn{Then: []store.Op{{Key: node.Key(id), Delete: true}}})
	if err != nil {
		t.Fatal(err)
	}

	eventually(t, "b is not heard any more", func() bool {
		ctx, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond)
		defer cancel()
		_, err := b.Replica.Store().Txn(ctx, store.Txn{Then: []store.Op{{Key: "x"}}})
		return err != nil
	})

	close(stop)
	asking.Wait()
	pairs, _, err := a.Replica.Store().Range(t.Context(), "address/n/", true)
	if err != nil || len(pairs) == 0 {
		t.Fatalf("%d pairs, %v", len(pairs), err)
	}

	for _, p := range pairs {
		if p.Rev > gone {
			t.Errorf("%s came in revision %d, the host was no member since %d", p.Key, p.Rev, gone)
		}
	}
}

func TestLearnerLeaves(t *testing.T) {
	t.Parallel()
	a, b := pair(t)
	old := b.View.Self().ID
	put(t, a, "address/n/10.0.0.2", `{"node":"`+string(a.View.Self().ID)+`"}`)
	put(t, b, "address/n/10.0.0.3", `{"node":"`+string(old)+`"}`)
	if err := PutNodeSpec(t.Context(), a.Replica.Store(), old, NodeSpec{Labels: map[string]string{"a": "b"}}); err != nil {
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
}

func TestLeaderLeaves(t *testing.T) {
	t.Parallel()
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
}

func TestLeaveByForce(t *testing.T) {
	t.Parallel()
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
}

func TestFailedJoinLeavesNothing(t *testing.T) {
	t.Parallel()
	a, b := newHost(t, "a"), newHost(t, "b")
	a.init(t)
	put(t, b, "kept", "1")
	taken := a.addr // b cannot listen there
	before := b.View.ID()
	err := b.Membership.Join(t.Context(), JoinOptions{Token: a.token(t), Remote: a.addr.String(), InitOptions: InitOptions{Advertise: taken}})
	if !errdefs.IsUnavailable(err) {
		t.Fatalf("err = %v", err)
	}

	if b.View.Clustered() || b.View.ID() != before {
		t.Error("b is half a member")
	}

	put(t, b, "x", "1")
	b.join(t, a)
	if got := a.alive(); got != "a b" {
		t.Errorf("a sees %q", got)
	}
}

func TestAddressComesLate(t *testing.T) {
	t.Parallel()
	a, b := pair(t)
	if err := b.Close(); err != nil {
		t.Fatal(err)
	}

	squatter := newHost(t, "squatter") // b's address is not free when its daemon starts
	squatter.addr = b.addr
	squatter.init(t)
	b.open(t)
	if !b.View.Clustered() || b.Peers.Session() != nil {
		t.Fatal("b must be a member that does not listen yet")
	}

	if err := squatter.Close(); err != nil {
		t.Fatal(err)
	}
	eventually(t, "b is back", func() bool { return a.alive() == "a b" && b.alive() == "a b" })
}

func TestForgedOwner(t *testing.T) {
	t.Parallel()
	a, b := pair(t)
	u := records.Update{Owner: "somebody", Version: records.Version{Incarnation: 1}, Full: true}
	_, err := rpc.Call[records.Update, struct{}](t.Context(), b.Peers.Session().Client(), string(a.View.Self().ID), "records", u, true)
	if !errdefs.IsPermissionDenied(err) {
		t.Errorf("err = %v", err)
	}
}

func TestTokenRotation(t *testing.T) {
	t.Parallel()
	a := newHost(t, "a")
	if _, _, err := a.Trust.Token(t.Context(), false); !errdefs.IsFailedPrecondition(err) || !strings.Contains(err.Error(), "minictl cluster init") {
		t.Errorf("token of a host alone: %v", err)
	}

	a.init(t)
	first := a.token(t)
	if again := a.token(t); again != first {
		t.Error("asking changes the token")
	}

	second, _, err := a.Trust.Token(t.Context(), true)
	if err != nil || second == first {
		t.Fatalf("rotated: %v", err)
	}

	b := newHost(t, "b")
	if err := b.Membership.Join(t.Context(), b.options(first, a)); !errdefs.IsPermissionDenied(err) {
		t.Errorf("the old token: %v", err)
	}

	if err := b.Membership.Join(t.Context(), b.options(second, a)); err != nil {
		t.Errorf("the new token: %v", err)
	}
}

func TestInitRefusesAnAddressThatIsNotHere(t *testing.T) {
	t.Parallel()
	a := newHost(t, "a")
	for _, addr := range []netip.AddrPort{netip.MustParseAddrPort("192.0.2.1:7946"), {}, netip.MustParseAddrPort("0.0.0.0:7946")} {
		if err := a.Membership.Init(t.Context(), InitOptions{Advertise: addr}); err == nil {
			t.Errorf("%v: no error", addr)
		}
	}
	if a.View.Clustered() {
		t.Fatal("clustered after failures")
	}
	a.init(t)
	if err := a.Membership.Init(t.Context(), InitOptions{Advertise: a.addr}); !errdefs.IsFailedPrecondition(err) {
		t.Errorf("second init: %v", err)
	}
}

func TestPublishNamesWhoIsMissing(t *testing.T) {
	t.Parallel()
	gate := make(chan struct{})
	a, b := pair(t)
	b.Start(Handlers{OnRecords: func(context.Context, []string) error { <-gate; return nil }})
	ctx, cancel := context.WithTimeout(t.Context(), 50*time.Millisecond)
	defer cancel()

	missing, err := a.Endpoints.Publish(ctx, []Record{record("e1", "n", 2)}, nil)
	if err != nil || fmt.Sprint(missing) != "[b]" {
		t.Errorf("missing %v, err %v", missing, err)
	}

	// It is not waited for again, however long one could.
	if missing, err := a.Endpoints.Publish(t.Context(), []Record{record("e2", "n", 3)}, nil); err != nil || fmt.Sprint(missing) != "[b]" {
		t.Errorf("missing %v, err %v", missing, err)
	}

	again := func() string {
		missing, err := a.Endpoints.Publish(t.Context(), []Record{record("e2", "n", 3)}, nil)
		return fmt.Sprint(missing, err)
	}
	if got := again(); got != "[b] <nil>" {
		t.Errorf("the same once more: %s", got)
	}

	if ages := a.Endpoints.Ages(); ages["b"] <= 0 {
		t.Errorf("record ages while b lags: %v", ages)
	}

	close(gate)
	eventually(t, "b has taken what it was sent", func() bool { return again() == "[] <nil>" })
	if age, ok := a.Endpoints.Ages()["b"]; !ok || age != 0 {
		t.Errorf("record age after b caught up: %v, %t", age, ok)
	}
	eventually(t, "b has both in the end", func() bool { return len(b.Endpoints.Records("n")) == 2 })
	last := byte(4)
	eventually(t, "b is waited for again", func() bool {
		last++
		missing, err := a.Endpoints.Publish(t.Context(), []Record{record("e3", "n", last)}, nil)
		return err == nil && len(missing) == 0
	})
}

// A starting daemon stores records before it can apply them, so it must not acknowledge them yet.
func TestStartingHostAcknowledgesNothing(t *testing.T) {
	t.Parallel()
	a, b := newHost(t, "a"), newHost(t, "b")
	b.close(t)
	b.openOnly(t)
	a.init(t)
	b.join(t, a)

	if _, err := a.Peers.Stream(t.Context(), b.View.Self().ID, "logs", nil); !errdefs.IsUnavailable(err) {
		t.Errorf("a stream from b: %v", err)
	}
	if _, err := a.Replica.Yield(t.Context(), b.View.Self().ID, store.Txn{}); !errdefs.IsUnavailable(err) {
		t.Errorf("an address from b: %v", err)
	}

	publish := func() string {
		missing, err := a.Endpoints.Publish(t.Context(), []Record{record("e1", "n", 2)}, nil)
		return fmt.Sprint(missing, err)
	}
	for range 2 {
		if got := publish(); got != "[b] <nil>" {
			t.Errorf("b starts: %s", got)
		}
	}

	if got := b.Endpoints.Records("n"); len(got) != 1 {
		t.Errorf("b has not taken the record: %v", got)
	}

	b.Start(Handlers{})
	eventually(t, "b acknowledges", func() bool { return publish() == "[] <nil>" })
}

func TestErrorsKeepTheirTextOverTheWire(t *testing.T) {
	t.Parallel()
	a, b := pair(t)
	_, err := b.Replica.Store().Txn(t.Context(), store.Txn{If: []store.Cond{{Key: node.Key(a.View.Self().ID), Rev: 0}}, Then: []store.Op{{Key: "x"}}})
	var conflict *store.ConflictError
	if !errors.As(err, &conflict) || conflict.Key != node.Key(a.View.Self().ID) || conflict.Have == 0 {
		t.Errorf("err = %v", err)
	}
}

func TestCertificateIsRenewed(t *testing.T) {
	t.Parallel()
	a, b := pair(t)
	if err := b.Close(); err != nil {
		t.Fatal(err)
	}

	ca, err := a.Trust.authority.Authority(t.Context())
	if err != nil {
		t.Fatal(err)
	}

	csr, err := b.local.Key().Request()
	if err != nil {
		t.Fatal(err)
	}

	old, _, err := ca.Sign(csr, time.Now().Add(-120*24*time.Hour)) // switched off for months
	if err != nil {
		t.Fatal(err)
	}

	cred, err := b.local.Key().Credentials(old, ca.Cert.Raw)
	if err != nil {
		t.Fatal(err)
	}

	if err := cred.Save(b.local.Dir().Identity()); err != nil {
		t.Fatal(err)
	}

	b.open(t)
	eventually(t, "b is back", func() bool { return a.alive() == "a b" && b.alive() == "a b" })
	before := a.Peers.Session().Transport.Credentials()
	if err := a.Trust.renewRunning(time.Now().Add(80 * 24 * time.Hour)); err != nil {
		t.Fatal(err)
	}

	if after := a.Peers.Session().Transport.Credentials(); after == before || after.Due(time.Now().Add(80*24*time.Hour)) {
		t.Error("a running daemon's certificate was not renewed")
	}
}

// The last member needs no confirmation from another.
func TestLastMembersInterruptedLeaveIsFinished(t *testing.T) {
	t.Parallel()
	a := newHost(t, "a")
	a.init(t)
	if err := errors.Join(a.Membership.setLeaving(true), a.Close()); err != nil {
		t.Fatal(err)
	}
	a.open(t)
	eventually(t, "a is alone", func() bool { return !a.View.Clustered() })
}

// A host that cannot persist that it is leaving must not announce it.
func TestLeaveThatCannotBeNotedTellsNobody(t *testing.T) {
	t.Parallel()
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
}

// The first reply may be lost, and the retry then comes from a non-member.
func TestLeaveOfANodeThatIsForgottenAlready(t *testing.T) {
	t.Parallel()
	a, b := pair(t)
	if err := node.Remove(t.Context(), a.Replica.Store(), b.View.Self().ID); err != nil {
		t.Fatal(err)
	}
	eventually(t, "a does not know b", func() bool { return len(a.local.Known()) == 1 })
	b.Peers.Session().Transport.Drop(string(a.View.Self().ID))
	if err := b.Membership.Leave(t.Context(), false); err != nil {
		t.Errorf("leave: %v", err)
	}
}
