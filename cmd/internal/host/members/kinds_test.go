package members_test

import (
	"context"
	"errors"
	"log/slog"
	"net/netip"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/types/events"

	"github.com/minictl/minictl/cluster"
	"github.com/minictl/minictl/cluster/data/authz"
	"github.com/minictl/minictl/cluster/data/kinds"
	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cmd/internal/host/members"
	"github.com/minictl/minictl/cmd/internal/services/control"
	"github.com/minictl/minictl/testing/memnet"
)

// routeKind is made up. No code but this declaration knows of it.
var routeKind = kinds.Kind{
	Key: "route/", Noun: "route", Access: authz.Rule{Manager: authz.Always, Worker: authz.Never, Read: authz.Public},
	Backup: kinds.Saved, Takeover: kinds.Merged, Leave: kinds.Kept, Events: kinds.Published,
}

// router is a real cluster's host that stores routes. It lives in a bubble.
type router struct {
	*cluster.Cluster
	t    *testing.T
	cfg  cluster.Config
	at   cluster.InitOptions
	ctrl *control.Control
}

// clustered is all of control.Cluster that events ask for.
type clustered struct{ control.Cluster }

func (clustered) Clustered() bool { return true }

func newRouter(t *testing.T, net *memnet.Net, name, addr string) *router {
	r := &router{t: t, at: cluster.InitOptions{Advertise: netip.MustParseAddrPort(addr + ":7946"), MTU: 1500}}
	r.cfg = cluster.Config{Dir: t.TempDir(), Name: name, Network: net.Wire(r.at.Advertise.Addr()), Kinds: kinds.Table{routeKind}}
	r.open()
	t.Cleanup(func() {
		r.must(r.Close())
		<-time.After(time.Minute) // gossip's last probes end by their timers
	})
	return r
}

func (r *router) open() {
	c, err := cluster.Open(context.Background(), r.cfg)
	r.must(err)
	c.Start(cluster.Handlers{})

	r.Cluster = c
	r.ctrl = control.New(control.Config{Store: c.LocalStore.Store(), Cluster: clustered{}, Log: slog.New(slog.DiscardHandler)})
}

func (r *router) must(err error) {
	r.t.Helper()
	if err != nil {
		r.t.Fatal(err)
	}
}

// eventually gives try two minutes of virtual time.
func (r *router) eventually(try func() error) {
	r.t.Helper()
	for end := time.Now().Add(2 * time.Minute); try() != nil; <-time.After(time.Second) {
		if time.Now().After(end) {
			r.must(try())
		}
	}
}

func (r *router) put(key, name string) error {
	return store.PutJSON(r.t.Context(), r.LocalStore.Store(), nil, map[string]any{key: map[string]string{"name": name}})
}

func (r *router) has(key string) error {
	if _, ok, err := store.Get(r.t.Context(), r.LocalStore.Store(), key, true); err != nil || ok {
		return err
	}
	return errors.New(r.cfg.Name + " lacks " + key)
}

func (r *router) refuses(err error, words string) {
	r.t.Helper()
	if !errdefs.IsFailedPrecondition(err) || !strings.Contains(err.Error(), words) {
		r.t.Errorf("%v, want %s", err, words)
	}
}

// routers returns two hosts, of which the first is the only voter.
func routers(t *testing.T, net *memnet.Net) (a, b *router) {
	a, b = newRouter(t, net, "a", "10.9.0.1"), newRouter(t, net, "b", "10.9.0.2")
	a.must(a.Membership.Init(t.Context(), a.at))

	token, _, err := a.Trust.Token(t.Context(), cluster.Manager, false)
	a.must(err)
	b.must(b.Membership.Join(t.Context(), cluster.JoinOptions{Token: token, Remote: a.at.Advertise.String(), InitOptions: b.at}))
	return a, b
}

func TestNewKindOnOneHost(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		net := memnet.New()
		a := newRouter(t, net, "a", "10.9.0.1")
		a.must(a.Membership.Init(t.Context(), a.at))

		if err := a.put("undeclared/1", "shop"); !errdefs.IsPermissionDenied(err) {
			t.Errorf("the leader writes a key of no kind: %v", err)
		}

		heard := make(chan events.Message, 1)
		a.ctrl.Events(t.Context(), a.LocalStore.Kinds(), func(m events.Message) { heard <- m })
		a.must(a.put("route/1", "shop"))
		if synctest.Wait(); len(heard) == 0 {
			t.Error("a new route has no event")
		} else if m := <-heard; m.Type != "route" || m.Action != events.ActionCreate || m.Actor.ID != "1" || m.Actor.Attributes["name"] != "shop" {
			t.Errorf("the event: %+v", m)
		}

		ms := members.New(members.Config{Cluster: a.View, LocalStore: a.LocalStore})
		a.refuses(ms.ClusterLeave(t.Context(), false), "routes would be lost.\n"+
			"Add --force to remove them and stop their containers, or remove them first:\n    minictl route rm shop")

		backup, err := a.Recovery.Backup(t.Context())
		a.must(err)
		restored := newRouter(t, net, "restored", "10.9.0.3")
		restored.must(restored.Recovery.Restore(t.Context(), backup, restored.at))
		restored.must(restored.has("route/1"))
	})
}

func TestNewKindSurvivesATakeover(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		net := memnet.New()
		a, b := routers(t, net)
		part := func(cut bool) {
			x, y := a.at.Advertise.Addr(), b.at.Advertise.Addr()
			net.Change(func(cuts map[memnet.Link]bool) { cuts[memnet.Link{x, y}], cuts[memnet.Link{y, x}] = cut, cut })
		}

		part(true)
		b.eventually(func() error { return b.Recovery.Recover(t.Context()) })
		a.must(errors.Join(a.put("route/1", "shop"), a.put("route/2", "blog"), b.put("route/3", "blog")))

		keeper := control.NewPartitionMerger(a.ctrl, a.LocalStore.Kinds(), a.Partitions)
		go keeper.Run(t.Context())
		part(false)

		b.eventually(func() error { return b.has("route/1") })
		a.eventually(func() error {
			if lost := keeper.Lost(); len(lost) != 1 || !strings.Contains(lost[0], "route blog") || b.has("route/2") == nil {
				return errors.New("the second blog is not reported as lost")
			}
			return nil
		})
	})
}
