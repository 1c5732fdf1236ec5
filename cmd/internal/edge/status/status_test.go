package status

import (
	"context"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/containerd/errdefs"

	"github.com/minictl/minictl/cluster"
	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cluster/store/memstore"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/edge/supervisor"
	"github.com/minictl/minictl/cmd/internal/edge/table"
	"github.com/minictl/minictl/cmd/internal/edge/wire"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/cmd/internal/services/servicestatus"
)

type alone struct{}

func (alone) WithLeader(ctx context.Context) (context.Context, context.CancelFunc) {
	return context.WithCancel(ctx)
}
func (alone) Explain(_ string, err error) error { return err }
func (alone) Synced(context.Context) error      { return nil }
func (alone) Seal(b []byte) ([]byte, error)     { return b, nil }
func (alone) Open(b []byte) ([]byte, error)     { return b, nil }

// fixture has the service web with a ready replica, on hosts that say what states holds.
type fixture struct {
	*Backend
	t      *testing.T
	web    *object.Service
	states map[cluster.NodeID]supervisor.State
	root   []byte // stands in for a certificate
	serial string
}

func newFixture(t *testing.T, routes string) *fixture {
	f := &fixture{t: t, web: &object.Service{ID: "w"}, states: map[cluster.NodeID]supervisor.State{}}
	f.web.Spec.Name, f.web.Spec.Labels = "web", map[string]string{api.LabelRoutes: routes}
	f.Backend = &Backend{
		Store: memstore.New(), Sealer: alone{}, Quorum: alone{},
		ServiceStatuses: func(context.Context) ([]servicestatus.Service, error) {
			return []servicestatus.Service{{Service: f.web, Count: servicestatus.Count{Serving: 1, Wanted: 2}}}, nil
		},
		Members: func() (all []cluster.Member) {
			for id := range f.states {
				m := cluster.Member{State: cluster.Up}
				if m.ID, m.Name, m.Witness = id, string(id), id == "witness"; id == "down" {
					m.State = cluster.Down
				}
				all = append(all, m)
			}
			return all
		},
		ProxyState: func(_ context.Context, id cluster.NodeID) (supervisor.State, error) { return f.states[id], nil },
	}

	f.root, _ = f.EdgeRoot(t.Context())
	block, _ := pem.Decode(f.root)
	c, err := x509.ParseCertificate(block.Bytes)
	f.must(err)
	f.serial = c.SerialNumber.Text(16)
	return f
}

func (f *fixture) must(err error) {
	f.t.Helper()
	if err != nil {
		f.t.Fatal(err)
	}
}

func (f *fixture) certify(c object.Certificate) {
	c.Name, c.Issuer = "a.com", api.IssuerACME
	f.must(store.PutJSON(f.t.Context(), f.Store, nil, map[string]any{object.KeyCertificate + c.Name: c}))
}

func (f *fixture) serves() []wire.Route {
	return table.Build(table.Input{Routes: table.Routes([]*object.Service{f.web})}).Routes
}

func (f *fixture) route() api.RouteStatus {
	all, err := f.RouteList(f.t.Context(), nil)
	f.must(err)
	return all[0]
}

func TestHostsOfARoute(t *testing.T) {
	f := newFixture(t, "a.com/x:80,strip")
	f.must(f.EdgeUpdate(t.Context(), api.EdgeSettings{ACMEEmail: "me@example.com"}))
	f.certify(object.Certificate{Chain: f.root})

	f.states["good"] = supervisor.State{Running: true, Routes: f.serves(), Serials: map[string]string{"a.com": f.serial}}
	f.states["taken"], f.states["down"], f.states["witness"] = supervisor.State{Wanted: true, Error: "port 80 is\x1btaken"}, supervisor.State{}, supervisor.State{}
	want := "[good] map[down:it is down taken:port 80 is taken] 1/2 false"
	if r := f.route(); fmt.Sprintf("%v %v %d/%d %v", r.Answering, r.Silent, r.Ready, r.Wanted, r.Pending) != want {
		t.Errorf("%+v", r)
	}

	for lacks, state := range map[string]supervisor.State{"route": {Running: true}, "certificate": {Running: true, Routes: f.serves()}, "starting": {Wanted: true, Starting: true}} {
		if f.states["late"] = state; !strings.Contains(f.route().Silent["late"], lacks) || !f.route().Pending {
			t.Errorf("%s: %+v", lacks, f.route())
		}
	}
}

func TestAReplicaThatDoesNotListenIsNotReady(t *testing.T) {
	f := newFixture(t, "http://a.com:81 http://b.com:80")
	f.ServiceStatuses = func(context.Context) ([]servicestatus.Service, error) {
		count := servicestatus.Count{Serving: 1, Wanted: 1, Replicas: []servicestatus.Replica{{ClosedPorts: []uint16{81}}}}
		return []servicestatus.Service{{Service: f.web, Count: count}}, nil
	}

	all, err := f.RouteList(t.Context(), nil)
	f.must(err)
	if wrong, right := all[0], all[1]; wrong.Ready != 0 || wrong.Deaf != 1 || wrong.Pending || right.Ready != 1 || right.Deaf != 0 {
		t.Errorf("%+v", all)
	}
}

func TestHostsAreAwaitedWithoutACertificate(t *testing.T) {
	f := newFixture(t, "a.com:80")
	if f.states["late"] = (supervisor.State{Wanted: true, Starting: true}); !f.route().Pending {
		t.Errorf("%+v", f.route())
	}
}

func TestAFirewallSilencesAHost(t *testing.T) {
	for route, want := range map[string]string{"a.com:80": "open 443", "http://a.com:80": ""} {
		f := newFixture(t, route)
		f.states["walled"] = supervisor.State{Running: true, Routes: f.serves(), Blocked: map[uint16]string{443: "open 443"}}
		if got := f.route().Silent["walled"]; strings.Contains(got, "443") != (want != "") {
			t.Errorf("%s: %q, want %q", route, got, want)
		}
	}
}

func TestRoutesQueriesNoHost(t *testing.T) {
	f := newFixture(t, "a.com:80")
	f.certify(object.Certificate{Chain: f.root})
	f.states["good"], f.ProxyState = supervisor.State{}, nil

	all, err := f.Routes(t.Context())
	f.must(err)
	if c := all[0].Certificate; c.NotBefore.IsZero() || !c.NotAfter.After(c.NotBefore) { // its life says when it is overdue
		t.Errorf("%+v", c)
	}
}

func TestWhyThereIsNoCertificate(t *testing.T) {
	f := newFixture(t, "a.com:80")
	if r := f.route(); r.Pending || !strings.Contains(r.Certificate.Error, "cluster update --acme-email") {
		t.Errorf("%+v", r)
	}

	f.must(f.EdgeUpdate(t.Context(), api.EdgeSettings{ACMEDirectory: "https://ca.internal/dir"}))
	if r := f.route(); !r.Pending || r.Certificate.Error != "" {
		t.Errorf("%+v", r)
	}

	f.certify(object.Certificate{Error: "no DNS", Next: time.Now().Add(time.Hour)})
	if r := f.route(); r.Pending || r.Certificate.Error != "no DNS" {
		t.Errorf("%+v", r)
	}
}

func TestFilters(t *testing.T) {
	f := newFixture(t, "a.com:80 b.com:80")
	for filter, want := range map[string]int{"name=b.": 1, "service=web": 2, "service=we": 0, "stack=shop": 0} {
		key, value, _ := strings.Cut(filter, "=")
		if all, err := f.RouteList(t.Context(), api.Filters{key: {value: true}}); err != nil || len(all) != want {
			t.Errorf("%s: %v, %v", filter, all, err)
		}
	}
}

func TestSettings(t *testing.T) {
	f, ctx := newFixture(t, ""), t.Context()
	f.must(store.PutJSON(ctx, f.Store, nil, map[string]any{object.KeyEdge: object.Edge{Thumbprint: "kept"}}))
	if err := f.EdgeUpdate(ctx, api.EdgeSettings{}); !errdefs.IsConflict(err) {
		t.Errorf("a stale version: %v", err)
	}

	previous, _ := f.EdgeSettings(ctx)
	saved := "\ufeffsubject=x\r\n" + strings.ReplaceAll(string(f.root), "\n", "\r\n") + "-----BEGIN PRIVATE KEY-----\nAA==\n-----END PRIVATE KEY-----\n"
	f.must(f.EdgeUpdate(ctx, api.EdgeSettings{
		Version: previous.Version, ACMEEmail: " mailto:me@example.com", ACMECA: saved, TrustedProxies: []string{"10.0.0.1", "10.0.0.1/32", "10.1.2.3/16"},
	}))

	e, _ := object.ReadEdge(ctx, f.Store, true)
	want := api.EdgeSettings{Version: e.Version, ACMEEmail: "me@example.com", ACMECA: string(f.root), TrustedProxies: []string{"10.0.0.1/32", "10.1.0.0/16"}}
	if !reflect.DeepEqual(e.EdgeSettings, want) || e.Thumbprint != "kept" {
		t.Errorf("%+v", e)
	}

	for _, bad := range []api.EdgeSettings{
		{ACMEEmail: "me"}, {ACMEEmail: "me@localhost"}, {ACMEEmail: "a@b.com,c@d.com"}, {ACMEEmail: "mé@b.com"}, {ACMEDirectory: "http://ca/dir"},
		{ACMEDirectory: "ca/dir"}, {ACMEDirectory: "https://u:p@ca/dir"}, {ACMECA: "ca.pem"}, {TrustedProxies: []string{"cloudflare"}},
	} {
		if bad.Version = e.Version; !errors.Is(f.EdgeUpdate(ctx, bad), errdefs.ErrInvalidArgument) {
			t.Errorf("%+v is accepted", bad)
		}
	}
}

func FuzzSettings(f *testing.F) {
	f.Add("Me <me@example.com>", "https://ca:14000/dir", "")
	f.Fuzz(func(t *testing.T, email, directory, ca string) {
		if first, err := normalizeSettings(api.EdgeSettings{ACMEEmail: email, ACMEDirectory: directory, ACMECA: ca}); err == nil {
			if again, err := normalizeSettings(first); err != nil || !reflect.DeepEqual(first, again) {
				t.Fatalf("%+v becomes %+v: %v", first, again, err)
			}
		}
	})
}
