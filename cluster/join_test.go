package cluster

import (
	"context"
	"encoding/json"
	"errors"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/containerd/errdefs"

	"github.com/minictl/minictl/cluster/data/identity"
	"github.com/minictl/minictl/cluster/data/keyspace"
	"github.com/minictl/minictl/cluster/data/node"
	"github.com/minictl/minictl/cluster/feature/trust"
	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/testing/memnet"
)

// Hosts that join at once outlast a time without a leader, such as busy voters cause.
func TestJoinsOutlastElections(t *testing.T) {
	for step, outage := range map[string]time.Duration{"admit": 12 * time.Second, "join-settle": 25 * time.Second} {
		t.Run(step, func(t *testing.T) {
			dir := memDir(t)
			synctest.Test(t, func(t *testing.T) {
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

func TestJoinRefused(t *testing.T) {
	bubble(t, func(t *testing.T) {
		a, b, other := newHost(t, "a"), newHost(t, "b"), newHost(t, "other")
		a.init(t)
		other.init(t)
		good := a.token(t)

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

		nobody := freeAddr().String()
		for name, tc := range map[string]struct {
			token, remote string
			class         func(error) bool
			says          []string
		}{
			"damaged":         {good[:20], a.addr.String(), errdefs.IsInvalidArgument, []string{"not a join token", "minictl cluster token"}},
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
	})
}

func TestDuplicateName(t *testing.T) {
	bubble(t, func(t *testing.T) {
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
	})
}

func TestTwoJoinsAtOnce(t *testing.T) {
	bubble(t, func(t *testing.T) {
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
	})
}

func TestJoinThroughALearner(t *testing.T) {
	bubble(t, func(t *testing.T) {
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
	})
}

func TestFailedJoinLeavesNothing(t *testing.T) {
	bubble(t, func(t *testing.T) {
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
	})
}

// The spec is there when the host is first listed, so that no task can be placed on it before.
func TestJoinDrained(t *testing.T) {
	bubble(t, func(t *testing.T) {
		a, b := newHost(t, "a"), newHost(t, "b")
		a.init(t)

		o := b.options(a.token(t), a)
		o.Availability = "drain"
		if err := b.Membership.Join(t.Context(), o); err != nil {
			t.Fatal(err)
		}

		id := b.View.Self().ID
		record, _, err := store.Get(t.Context(), a.LocalStore.Store(), keyspace.NodePrefix+string(id), true)
		specs, err2 := node.Specs(t.Context(), a.LocalStore.Store())
		if spec := specs[id]; spec.Availability != "drain" || spec.Rev > record.Rev {
			t.Errorf("spec %+v, record of revision %d: %v", spec, record.Rev, errors.Join(err, err2))
		}
	})
}
