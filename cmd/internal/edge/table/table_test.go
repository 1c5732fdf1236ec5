package table

import (
	"net/netip"
	"reflect"
	"slices"
	"testing"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cluster"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/edge/wire"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/cmd/internal/services/replica"
)

func service(name string, created int64, routes string) *object.Service {
	s := &object.Service{ID: name, Created: time.Unix(created, 0)}
	s.Spec.Name, s.Spec.Labels = name, map[string]string{api.LabelRoutes: routes}
	return s
}

func record(service, host, addr string) cluster.Owned {
	r := cluster.Owned{Owner: cluster.NodeID(host), Alive: true}
	r.Address, r.Container = netip.MustParseAddr(addr), "at "+addr
	if service != "" {
		r.Service = &cluster.Service{ID: service}
	}
	return r
}

func TestBuild(t *testing.T) {
	dead := record("web", "host3", "10.0.0.9")
	dead.Alive = false
	old := &object.Task{
		Service: "web", Node: "host2", Desired: swarm.TaskStateRunning,
		Status: object.Status{Container: "at 10.0.0.5"},
		Routed: object.Routed{Ports: map[string]uint16{"shop.example.com": 80, "plain.example.com": 8000, "gone.example.com": 81}},
	}
	issued := wire.Certificate{Chain: []byte("chain"), Key: []byte("key")}

	services := []*object.Service{
		service("late", 2, "shop.example.com:1"),
		service("web", 1, "shop.example.com:8000 http://plain.example.com:8000 www.example.com,redirect=shop.example.com nonsense"),
		service("api", 3, "app.internal/api:90,strip"),
	}
	in := Input{
		Tasks: []*object.Task{old},
		Records: []cluster.Owned{
			record("web", "host1", "10.0.0.7"), record("web", "host2", "10.0.0.5"), record("", "host1", "10.0.0.2"), dead,
			record("late", "host1", "10.0.0.8"),
		},
		Edge:         object.Edge{EdgeSettings: api.EdgeSettings{TrustedProxies: []string{"192.0.2.0/24"}, AccessLog: true}, Thumbprint: "print"},
		Certificates: map[string]wire.Certificate{"shop.example.com": issued, "plain.example.com": issued, "gone.example.com": issued},
	}
	want := wire.Table{
		Routes: []wire.Route{
			{Host: "app.internal", Path: "/api", Strip: true, Service: "api", Port: 90, Allow: api.AllowPrivate},
			{Host: "plain.example.com", Plain: true, Service: "web", Port: 8000},
			{Host: "shop.example.com", ACME: true, Service: "web", Port: 8000},
			{Host: "www.example.com", ACME: true, Redirect: "shop.example.com"},
		},
		Services: map[string]wire.Service{
			"api": {Name: "api"},
			"web": {Name: "web", UpstreamPending: true, Upstreams: []wire.Upstream{
				{Addr: netip.MustParseAddr("10.0.0.5"), Ports: map[string]uint16{"shop.example.com": 80}}, {Addr: netip.MustParseAddr("10.0.0.7")},
			}},
		},
		Certificates: map[string]wire.Certificate{"shop.example.com": issued},
		Thumbprint:   "print", TrustedProxies: []netip.Prefix{netip.MustParsePrefix("192.0.2.0/24")}, AccessLog: true,
	}

	for range 2 {
		in.Routes = Routes(services)
		if got := Build(in); !reflect.DeepEqual(got, want) {
			t.Errorf("got  %+v\nwant %+v", got, want)
		}
		slices.Reverse(services)
		slices.Reverse(in.Records)
	}
}

func TestTheOldestServiceWins(t *testing.T) {
	a, b, c := service("a", 3, "x.internal:1 x.internal/a:1"), service("b", 1, "http://x.internal:2"), service("c", 2, "x.internal:3")

	var got [][2]*object.Service
	for _, r := range Routes([]*object.Service{a, b, c}) {
		got = append(got, [2]*object.Service{r.Service, r.ShadowedBy})
	}
	if want := [][2]*object.Service{{b, nil}, {c, b}, {a, b}, {a, nil}}; !slices.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}

func TestTheFirstServiceWinsWhateverTheClocksSaid(t *testing.T) {
	first, second := service("b", 9, "x.internal:1"), service("a", 1, "x.internal:1")
	first.Serial, second.Serial = 1, 2
	if all := Routes([]*object.Service{second, first}); all[0].Service != first || all[1].ShadowedBy != first {
		t.Errorf("%s has the route", all[0].Service.ID)
	}
}

func TestUpstreamPending(t *testing.T) {
	type change = func(*object.Service, *object.Task)
	running := object.Status{State: swarm.TaskStateRunning}
	looping := map[string]int{"host1": 2, "host2": 1}

	for want, cases := range map[bool]map[string]change{
		true: {
			"starting":                     func(*object.Service, *object.Task) {},
			"waiting for its predecessor":  func(_ *object.Service, t *object.Task) { t.Desired = swarm.TaskStateReady },
			"withdrawn ahead of the store": func(_ *object.Service, t *object.Task) { t.Status, t.Failures = running, looping },
			"crashed just now":             func(_ *object.Service, t *object.Task) { t.Status.State = swarm.TaskStateFailed },
			"after one crash": func(_ *object.Service, t *object.Task) {
				t.Desired, t.Delay, t.Failures = swarm.TaskStateReady, replica.DefaultDelay, map[string]int{"host1": 1}
			},
			"its port was corrected just now": func(_ *object.Service, t *object.Task) {
				t.Status, t.Status.Closed, t.Routed.Ports = running, []uint16{81}, map[string]uint16{"web.internal": 80}
			},
			"its volume moves": func(_ *object.Service, t *object.Task) { t.Node, t.WaitsFor = "", object.WaitHold },
		},
		false: {
			"scaled to 0": func(s *object.Service, _ *object.Task) {
				s.Spec.Mode.Replicated = &swarm.ReplicatedService{Replicas: new(uint64)}
			},
			"stopped":       func(s *object.Service, _ *object.Task) { s.Stopped = true },
			"not restarted": func(_ *object.Service, t *object.Task) { t.Desired = swarm.TaskStateShutdown },
			"unplaceable":   func(_ *object.Service, t *object.Task) { t.Node, t.WaitsFor = "", object.WaitHost },
			"crash loop":    func(_ *object.Service, t *object.Task) { t.Failures = looping },
			"long delay":    func(_ *object.Service, t *object.Task) { t.Desired, t.Delay = swarm.TaskStateReady, time.Hour },
			"paused":        func(_ *object.Service, t *object.Task) { t.Status, t.Status.Down = running, "paused" },
			"host down":     func(_ *object.Service, t *object.Task) { t.Status, t.Node = running, "host3" },
			"wrong port": func(_ *object.Service, t *object.Task) {
				t.Status, t.Status.Closed, t.Routed.Ports = running, []uint16{80}, map[string]uint16{"web.internal": 80}
			},
			"finished job": func(_ *object.Service, t *object.Task) {
				t.Desired, t.Status.State = swarm.TaskStateComplete, swarm.TaskStateComplete
			},
		},
	} {
		for name, change := range cases {
			s, task := service("web", 1, "web.internal:80"), &object.Task{Service: "web", Node: "host1", Desired: swarm.TaskStateRunning}
			change(s, task)

			in := Input{Routes: Routes([]*object.Service{s}), Tasks: []*object.Task{task}, Records: []cluster.Owned{{Owner: "host3"}}}
			if got := Build(in).Services["web"].UpstreamPending; got != want {
				t.Errorf("%s: coming is %v", name, got)
			}
		}
	}
}

func TestReplacedTaskServesOnlyWhileNoOtherDoes(t *testing.T) {
	in := Input{
		Routes: Routes([]*object.Service{service("web", 1, "shop.example.com:8000")}),
		Tasks:  []*object.Task{{Service: "web", Node: "host2", Desired: swarm.TaskStateShutdown, Status: object.Status{Container: "at 10.0.0.5"}}},
	}
	for _, added := range []cluster.Owned{record("web", "host2", "10.0.0.5"), record("web", "host1", "10.0.0.7")} {
		in.Records = append(in.Records, added)
		if got := Build(in).Services["web"].Upstreams; len(got) != 1 || got[0].Addr != added.Address {
			t.Errorf("upstreams %v, want only %v", got, added.Address)
		}
	}
}

func TestLastResortServesOnlyIfItsHostAnswers(t *testing.T) {
	for unattended, want := range map[bool]int{false: 0, true: 1} {
		r := record("web", "host2", "10.0.0.5")
		r.Awaited = true
		r.Unattended = unattended
		if got := newReplicaIndex("", nil, []cluster.Owned{r}).upstreams(service("web", 1, ""), nil); len(got) != want {
			t.Errorf("unattended is %t: %v", unattended, got)
		}
	}
}

func TestInheritedAccess(t *testing.T) {
	below := service("api", 1, "http://a.com/api:80")
	below.Spec.Labels[api.LabelInherits] = "a.com/api=a.com"
	if got := Build(Input{Routes: Routes([]*object.Service{below})}).Routes; len(got) > 0 {
		t.Errorf("before the site is there: %+v", got)
	}

	site, shadowed := service("web", 2, "http://a.com:80,auth=team,allow=::1,dotfiles"), service("late", 3, "http://a.com:80")
	got := Build(Input{Routes: Routes([]*object.Service{shadowed, below, site})}).Routes
	want := wire.Route{Host: "a.com", Path: "/api", Plain: true, Service: "api", Port: 80, Auth: "team", Realm: "a.com", Allow: "::1/128"}
	if len(got) != 2 || !got[0].Dotfiles || got[1] != want {
		t.Errorf("%+v", got)
	}
}
