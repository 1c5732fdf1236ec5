package stack

import (
	"context"
	"slices"
	"strings"
	"testing"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/types/mount"
	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/services/control"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/cmd/internal/services/stack/planning"
	"github.com/minictl/minictl/runtime/image"
)

func stacksWithPolicy(t *testing.T, name string, policy api.StackPolicy) *Stacks {
	t.Helper()
	s := newEmptyStacks()
	if err := store.PutJSON(t.Context(), s.store(), nil, map[string]any{object.KeyPolicy + name: policy}); err != nil {
		t.Fatal(err)
	}
	return s
}

func confirming(t *testing.T, stacks ...string) context.Context {
	return api.WithRequester(t.Context(), api.Requester{Confirmed: stacks})
}

func TestWhichDeploysNeedAName(t *testing.T) {
	closed := withRouteList(api.Route{Host: "shop.example.com", Port: 80, RouteOptions: api.RouteOptions{Auth: "team"}})
	running := want("web", closed)
	changed := want("web", closed, imageOf("app:2"))
	deploy := func(services ...api.ReleaseService) api.StackDeploy {
		return api.StackDeploy{Spec: releaseOf(services...)}
	}
	stale := func(service api.ReleaseService) api.StackDeploy {
		return api.StackDeploy{Spec: releaseOf(service), Hazards: []string{"it goes back"}}
	}
	namesake := func(source string, service api.ReleaseService) api.StackDeploy {
		req := deploy(service)
		req.Spec.Source = source
		req.IsOtherProject = true
		return req
	}

	for name, tc := range map[string]struct {
		req              api.StackDeploy
		protected, needs string
	}{
		"a new image":                        {deploy(changed), "shop", ""},
		"a lost password":                    {deploy(want("web", withRouteList(api.Route{Host: "shop.example.com", Port: 80}))), "", "shop"},
		"a stale checkout":                   {stale(changed), "", "shop"},
		"a stale checkout without changes":   {stale(running), "", ""},
		"a dropped route":                    {deploy(want("web")), "", ""},
		"a protected stack's route":          {deploy(want("web")), "shop", "shop"},
		"a pruned service":                   {api.StackDeploy{Spec: releaseOf(), Remove: []string{"idle"}}, "", ""},
		"a protected stack's service":        {api.StackDeploy{Spec: releaseOf(), Remove: []string{"idle"}}, "shop", "shop"},
		"another stack's volume":             {deploy(want("web", closed, withData)), "", "live"},
		"a protected stack's volume":         {deploy(want("web", closed, withData)), "live", "live"},
		"another project":                    {namesake("desk:/shop", changed), "", "shop"},
		"the same release from elsewhere":    {namesake("desk:/shop", running), "", ""},
		"the same release from another copy": {namesake("laptop:/staging/shop", running), "", "shop"},
	} {
		state := stackOf(swarm.TaskStateRunning, running, want("idle"), want("live_db", withData))
		state.Service("live_db").Spec.Labels[api.LabelStack] = "live"
		d := deploymentOf(state, tc.req)
		d.History.Source = "laptop:/shop"
		s := stacksWithPolicy(t, tc.protected, api.StackPolicy{Protected: true})

		var plan api.StackPlan
		err := s.checkHazards(confirming(t, "other"), d, &plan)
		if strings.Join(plan.Unconfirmed, ",") != tc.needs || errdefs.IsConflict(err) != (tc.needs != "") {
			t.Errorf("%s needs %q: %v", name, plan.Unconfirmed, err)
		}
		if err := s.checkHazards(confirming(t, tc.needs), d, &plan); err != nil {
			t.Errorf("%s, confirmed: %v", name, err)
		}
		if name == "a dropped route" && !slices.Equal(plan.Warnings, []string{"the route https://shop.example.com is dropped"}) {
			t.Errorf("%s warns: %q", name, plan.Warnings)
		}
	}
}

func TestWhichUpdatesNeedAName(t *testing.T) {
	outsideStacks := func(s *api.ReleaseService) { delete(s.Spec.Labels, api.LabelStack) }
	closed := withRouteList(api.Route{Host: "shop.example.com", Port: 80, RouteOptions: api.RouteOptions{Auth: "team"}})
	open := withRouteList(api.Route{Host: "shop.example.com", Port: 80})

	for name, tc := range map[string]struct {
		before, after api.ReleaseService
		needs         string
	}{
		"a lost key":                     {want("web", withEnv("API_KEY=tulip")), want("web"), "shop"},
		"a lost key outside stacks":      {want("web", outsideStacks, withEnv("API_KEY=tulip")), want("web", outsideStacks), ""},
		"a lost password":                {want("web", closed), want("web", open), "shop"},
		"a lost password outside stacks": {want("web", outsideStacks, closed), want("web", outsideStacks, open), "web"},
		"a dropped route":                {want("web", closed), want("web"), ""},
	} {
		direct := newEmptyStacks().Direct()
		err := direct.checkUpdate(t.Context(), tc.before.Spec, tc.after.Spec)
		if (err != nil) != (tc.needs != "") || err != nil && !strings.HasSuffix(err.Error(), "--confirm "+tc.needs) {
			t.Errorf("%s: %v", name, err)
		}
		if err := direct.checkUpdate(confirming(t, tc.needs), tc.before.Spec, tc.after.Spec); err != nil {
			t.Errorf("%s, confirmed: %v", name, err)
		}
	}
}

func TestSharedDataOfServicesWithoutARelease(t *testing.T) {
	bind := func(source string) func(*api.ReleaseService) {
		return mounting(mount.Mount{Type: mount.TypeBind, Source: source, Target: "/data"})
	}
	outsideStacks := func(s *api.ReleaseService) { delete(s.Spec.Labels, api.LabelStack) }
	for name, tc := range map[string]struct {
		service api.ReleaseService
		needs   string
	}{
		"the same path":       {want("web", bind("/srv/live")), "live"},
		"a path inside":       {want("web", bind("/srv/live/uploads")), "live"},
		"a path around":       {want("web", bind("/srv")), "live"},
		"outside of stacks":   {want("web", outsideStacks, bind("/srv/live")), "live"},
		"a path beside":       {want("web", bind("/srv/live2")), ""},
		"the system's folder": {want("web", bind("/")), ""},
	} {
		s := newEmptyStacks()
		live := object.Service{ID: "live", Spec: want("live_db", bind("/srv/live")).Spec}
		live.Spec.Labels[api.LabelStack] = "live"
		if err := store.PutJSON(t.Context(), s.store(), nil, map[string]any{object.KeyService + live.ID: live}); err != nil {
			t.Fatal(err)
		}

		spec := tc.service.Spec
		check := func(ctx context.Context) error {
			return s.StackCheck(ctx, spec.Labels[api.LabelStack], api.StackCheck{Services: []swarm.ServiceSpec{spec}})
		}
		if err := check(confirming(t, tc.needs)); err != nil {
			t.Errorf("%s, confirmed: %v", name, err)
		}
		if tc.needs == "" {
			continue
		}
		_, createErr := s.Direct().ServiceCreate(t.Context(), spec, api.ServiceOptions{})
		before := want("web")
		before.Spec.Labels = spec.Labels
		for _, err := range []error{check(t.Context()), createErr, s.Direct().checkUpdate(t.Context(), before.Spec, spec)} {
			if err == nil || !strings.HasSuffix(err.Error(), "--confirm "+tc.needs) {
				t.Errorf("%s: %v", name, err)
			}
		}
	}
}

func TestAnotherStacksDomainNeedsItsNameOnEveryWayIn(t *testing.T) {
	live := object.Service{ID: "live", Spec: want("live_web", withRouteList(api.Route{Host: "live.test", Port: 80})).Spec}
	live.Spec.Labels[api.LabelStack] = "live"
	s := newEmptyStacks()
	s.Services.Images, s.Services.Sealer = unresolvedImages{}, plainSealer{}
	if err := store.PutJSON(t.Context(), s.store(), nil, map[string]any{object.KeyService + live.ID: live}); err != nil {
		t.Fatal(err)
	}

	before, after := want("web"), want("web", withRouteList(api.Route{Host: "live.test", Path: "/login", Port: 80}))
	state := stackOf(swarm.TaskStateRunning, before, api.ReleaseService{Spec: live.Spec})
	deploy := deploymentOf(state, api.StackDeploy{Spec: releaseOf(after)})
	rollback := deploymentOf(state, api.StackDeploy{Spec: releaseOf(after)})
	rollback.Req.Spec = nil

	for way, change := range map[string]func(context.Context) error{
		"deploy":         func(ctx context.Context) error { return s.checkHazards(ctx, deploy, &api.StackPlan{}) },
		"stack rollback": func(ctx context.Context) error { return s.checkHazards(ctx, rollback, &api.StackPlan{}) },
		"service update": func(ctx context.Context) error { return s.Direct().checkUpdate(ctx, before.Spec, after.Spec) },
		"stack deploy": func(ctx context.Context) error {
			return s.StackCheck(ctx, "shop", api.StackCheck{Services: []swarm.ServiceSpec{after.Spec}})
		},
	} {
		if err := change(confirming(t, "shop")); !errdefs.IsConflict(err) || !strings.HasSuffix(err.Error(), "--confirm live") {
			t.Errorf("%s: %v", way, err)
		}
		if err := change(confirming(t, "live")); err != nil {
			t.Errorf("%s, confirmed: %v", way, err)
		}
	}
	if _, err := s.Direct().ServiceCreate(t.Context(), after.Spec, api.ServiceOptions{}); !errdefs.IsConflict(err) {
		t.Errorf("service create: %v", err)
	}
}

func TestAnotherStacksConfigKeepsItsLabel(t *testing.T) {
	of := func(stack string) swarm.ConfigSpec {
		labels := map[string]string{api.LabelStack: stack}
		return swarm.ConfigSpec{Annotations: swarm.Annotations{Name: "site", Labels: labels}, Data: []byte("a")}
	}
	s := newEmptyStacks()
	puts, _ := object.PutConfig(&object.Config{ID: "1", Spec: of("live")})
	if _, err := s.store().Txn(t.Context(), store.Txn{Then: puts}); err != nil {
		t.Fatal(err)
	}

	check := api.StackCheck{Config: new(of("shop"))}
	for _, err := range []error{s.StackCheck(t.Context(), "shop", check), s.Direct().ConfigUpdate(t.Context(), "site", 1, of("shop"))} {
		if err == nil || !strings.HasSuffix(err.Error(), "--confirm live") {
			t.Errorf("got %v", err)
		}
	}
	if err := s.StackCheck(confirming(t, "live"), "shop", check); err != nil {
		t.Errorf("confirmed: %v", err)
	}
}

func TestOnlyANewBypassOfARestrictionNeedsAName(t *testing.T) {
	closed := api.Route{Host: "shop.example.com", Port: 80, RouteOptions: api.RouteOptions{Auth: "team"}}
	open := func(host string) api.Route { return api.Route{Host: host, Port: 80} }
	published := func(s *api.ReleaseService) {
		s.Spec.EndpointSpec = &swarm.EndpointSpec{Ports: []swarm.PortConfig{{TargetPort: 80, PublishedPort: 8080}}}
	}
	safe := want("web", withRouteList(closed))
	byPort := want("web", withRouteList(closed), published)
	byName := want("web", withRouteList(closed, open("a.example.com")))

	for name, tc := range map[string]struct {
		before, after api.ReleaseService
		refusal       string
	}{
		"a port is published":    {safe, byPort, "also published"},
		"a password is added":    {want("web", published), byPort, "also published"},
		"a new service":          {want("idle"), byPort, "also published"},
		"an open name is added":  {safe, byName, "a.example.com leads to the same pages"},
		"a second one":           {byName, want("web", withRouteList(closed, open("a.example.com"), open("b.example.com"))), "b.example.com leads"},
		"the port was published": {byPort, want("web", withRouteList(closed), published, imageOf("app:2")), ""},
		"the port goes":          {byPort, safe, ""},
	} {
		s := newEmptyStacks()
		running := object.Service{ID: "running", Spec: tc.before.Spec}
		if err := store.PutJSON(t.Context(), s.store(), nil, map[string]any{object.KeyService + running.ID: running}); err != nil {
			t.Fatal(err)
		}
		d := deploymentOf(stackOf(swarm.TaskStateRunning, tc.before), api.StackDeploy{Spec: releaseOf(tc.after)})
		for _, check := range []func(context.Context) error{
			func(ctx context.Context) error { return s.checkHazards(ctx, d, &api.StackPlan{}) },
			func(ctx context.Context) error { return s.Direct().checkUpdate(ctx, tc.before.Spec, tc.after.Spec) },
		} {
			if err := check(t.Context()); (err != nil) != (tc.refusal != "") || err != nil && !strings.Contains(err.Error(), tc.refusal) {
				t.Errorf("%s: %v", name, err)
			}
			if err := check(confirming(t, "shop")); err != nil {
				t.Errorf("%s, confirmed: %v", name, err)
			}
		}
	}
}

func TestKeepingFewerCopiesOfAProtectedStackNeedsItsName(t *testing.T) {
	db := want("db", withData)
	volume := planning.WrittenVolumes(db.Spec)[0]
	for _, tc := range []struct {
		before, after int
		isRefused     bool
	}{{30, 2, true}, {0, 50, true}, {30, 0, true}, {2, 30, false}, {1, 0, false}, {0, 0, false}} {
		s := stacksWithPolicy(t, "shop", api.StackPolicy{Protected: true})
		schedule := api.CopySchedule{Volume: volume, CopyOptions: api.CopyOptions{Keep: tc.before}}
		if err := store.PutJSON(t.Context(), s.store(), nil, map[string]any{object.KeySchedule + volume: schedule}); err != nil {
			t.Fatal(err)
		}

		d := deploymentOf(stackOf(swarm.TaskStateRunning, db), api.StackDeploy{Spec: releaseOf(db)})
		schedule.Keep = tc.after
		d.ScheduleChanges = []api.ScheduleChange{{CopySchedule: schedule}}
		if err := s.checkHazards(t.Context(), d, &api.StackPlan{}); (err != nil) != tc.isRefused {
			t.Errorf("%+v: %v", tc, err)
		}
	}
}

func TestExclusionMustMatchAMount(t *testing.T) {
	s := newEmptyStacks()
	s.Services.DeclaredVolumes = func(context.Context, string, string) []string { return []string{"/declared"} }
	excluding := func(paths string) swarm.ServiceSpec {
		spec := want("web", mounting(mount.Mount{Type: mount.TypeVolume, Source: "cache", Target: "/cache"})).Spec
		spec.Labels[api.LabelBackupExclude] = paths
		return spec
	}
	for paths, isRefused := range map[string]bool{"": false, "/cache/, /declared": false, "/gone": false, "/cache,/cahce": true, "cache": true} {
		if err := s.Direct().checkExclusions(t.Context(), excluding("/gone"), excluding(paths), api.ServiceOptions{}); (err != nil) != isRefused {
			t.Errorf("%q: %v", paths, err)
		}
	}
}

// unresolvedImages leaves each image as it is.
type unresolvedImages struct{ control.Images }

func (unresolvedImages) Resolve(_ context.Context, ref, _, _ string) image.Resolution {
	return image.Resolution{Ref: ref}
}

func TestStackCheckLooksAtEveryService(t *testing.T) {
	for refusal, change := range map[string]func(*api.ReleaseService){
		"nothing is mounted": func(s *api.ReleaseService) { s.Spec.Labels[api.LabelBackupExclude] = "/cahce" },
		"invalid resolution": func(s *api.ReleaseService) { s.Spec.EndpointSpec = &swarm.EndpointSpec{Mode: "vpi"} },
	} {
		s := newEmptyStacks()
		s.Services.Images = unresolvedImages{}
		s.Services.Sealer = plainSealer{}
		err := s.StackCheck(t.Context(), "shop", api.StackCheck{Services: []swarm.ServiceSpec{want("db").Spec, want("web", change).Spec}})
		if !errdefs.IsConflict(err) || !strings.Contains(err.Error(), refusal) {
			t.Errorf("want %q, got %v", refusal, err)
		}
	}
}

func TestStackCheckRefusesChangedContent(t *testing.T) {
	s := newEmptyStacks()
	s.Services.Sealer = plainSealer{}
	secret := func(name, data string) *swarm.SecretSpec {
		return &swarm.SecretSpec{Annotations: swarm.Annotations{Name: name}, Data: []byte(data)}
	}
	config := func(name, data string) *swarm.ConfigSpec {
		return &swarm.ConfigSpec{Annotations: swarm.Annotations{Name: name}, Data: []byte(data)}
	}
	puts, _ := object.PutConfig(&object.Config{ID: "1", Spec: *config("site", "old")})
	put, _ := object.Put(object.KeySecret+"2", object.Secret{ID: "2", Spec: *secret("key", ""), Sealed: []byte("old")})
	if _, err := s.store().Txn(t.Context(), store.Txn{Then: append(puts, put)}); err != nil {
		t.Fatal(err)
	}

	for refusal, check := range map[string]api.StackCheck{
		"secret key cannot change":  {Secret: secret("key", "new")},
		"config site cannot change": {Config: config("site", "new")},
		"secret data must be":       {Secret: secret("empty", "")},
		"config data must be":       {Config: config("empty", "")},
	} {
		if err := s.StackCheck(t.Context(), "shop", check); !errdefs.IsConflict(err) || !strings.Contains(err.Error(), refusal) {
			t.Errorf("want %q, got %v", refusal, err)
		}
	}
	for _, check := range []api.StackCheck{
		{Secret: secret("key", "old"), Config: config("site", "old")},
		{Secret: secret("other", "new"), Config: config("other", "new")},
	} {
		if err := s.StackCheck(t.Context(), "shop", check); err != nil {
			t.Error(err)
		}
	}
}

func TestStackCheckFindsConflictsOfPorts(t *testing.T) {
	onPort := func(name string, port uint32) swarm.ServiceSpec {
		spec := want(name).Spec
		spec.EndpointSpec = &swarm.EndpointSpec{Ports: []swarm.PortConfig{
			{Protocol: "tcp", PublishMode: swarm.PortConfigPublishModeIngress, TargetPort: 80, PublishedPort: port},
		}}
		return spec
	}
	old := onPort("old", 81)

	for name, tc := range map[string]struct {
		services       []swarm.ServiceSpec
		prunes, isFree bool
	}{
		"its own port":         {services: []swarm.ServiceSpec{old}, isFree: true},
		"another's port":       {services: []swarm.ServiceSpec{onPort("web", 81)}},
		"a pruned service's":   {services: []swarm.ServiceSpec{onPort("web", 81)}, prunes: true, isFree: true},
		"twice in the files":   {services: []swarm.ServiceSpec{onPort("web", 82), onPort("api", 82)}},
		"one that is given up": {services: []swarm.ServiceSpec{onPort("old", 82), onPort("web", 81)}, prunes: true},
	} {
		s := newEmptyStacks()
		s.Services.Images, s.Services.Sealer = unresolvedImages{}, plainSealer{}
		stored := map[string]any{object.KeyService + "old": object.Service{ID: "old", Spec: old}}
		if err := store.PutJSON(t.Context(), s.store(), nil, stored); err != nil {
			t.Fatal(err)
		}

		err := s.StackCheck(t.Context(), old.Labels[api.LabelStack], api.StackCheck{Services: tc.services, Prune: tc.prunes})
		if (err == nil) != tc.isFree || err != nil && !strings.Contains(err.Error(), "already in use") {
			t.Errorf("%s: %v", name, err)
		}
	}
}
