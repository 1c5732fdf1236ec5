package planning

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/api"
)

func routed(routes string) func(*api.ReleaseService) {
	return func(s *api.ReleaseService) { s.Spec.Labels[api.LabelRoutes] = routes }
}

func TestPlanShowsRoutes(t *testing.T) {
	s := stackOf(swarm.TaskStateRunning, want("web", routed("a.com:80 b.com:80 c.com:80,cert=one e.com:80")), want("same", routed("f.com:80 g.com:80")))
	p := NewPlan(s, releaseOf(want("web", routed("a.com:81 c.com:80,cert=two d.com,redirect=a.com e.com:80")), want("same", routed("G.com:80\nf.com:80")),
		want("api", routed("http://h.com/api:80,strip"))), nil)

	for name, why := range map[string][]string{
		"web": {
			"~ route https://a.com to port 81 (was https://a.com to port 80)", "~ certificate of route https://c.com",
			"+ route https://d.com, redirected to a.com", "- route https://b.com",
		},
		"same": nil,
		"api":  {"+ route http://h.com/api to port 80, without /api"},
	} {
		if st := p.Step(name); !slices.Equal(st.Reasons, why) || st.ReplacesContainers || st.HandsOverRoutes {
			t.Errorf("%s: %q, replaces containers: %v, hands over routes: %v", name, st.Reasons, st.ReplacesContainers, st.HandsOverRoutes)
		}
	}
}

func TestHistoryNotesRoutes(t *testing.T) {
	first := releaseOf(want("web", routed("a.com:80 b.com:80 c.com:80 d.com:80 e.com:80")))
	next := releaseOf(want("web", routed("a.com:80 b.com:81 e.com:80 f.com:80")), want("api", routed("c.com:80")))

	got := []string{summarizeRouteChanges(nil, first), summarizeRouteChanges(first, next), summarizeRouteChanges(next, next)}
	if !slices.Equal(got, []string{"+a.com +b.com +c.com and 2 more", "~b.com ~c.com -d.com +f.com", ""}) {
		t.Errorf("%q", got)
	}
}

func TestRouteHandover(t *testing.T) {
	web, caddy := want("web", routed("a.com:80")), want("caddy", publishes(80))
	foreign := want("foreign", routed("a.com:80"), func(s *api.ReleaseService) { s.Spec.Labels[api.LabelStack] = "other" })
	type services = []api.ReleaseService

	for name, c := range map[string]struct {
		has, wants services
		prune      bool
		want       string
	}{
		"moved":            {services{web}, services{want("api", routed("a.com:80")), want("web")}, false, "web hands over routes"},
		"renamed":          {services{web}, services{want("site", routed("a.com:80"))}, true, "web hands over routes"},
		"renamed, kept":    {services{web}, services{want("site", routed("a.com:80"))}, false, "add --prune"},
		"another goes":     {services{web}, services{want("site", routed("b.com:80"))}, true, ""},
		"twice":            {nil, services{web, want("api", routed("a.com:81"))}, false, "web and api both have the route a.com"},
		"another stack's":  {services{foreign}, services{web}, false, "in use by service foreign"},
		"a job":            {nil, services{want("dump", job, routed("a.com:80"))}, false, "a job"},
		"for Caddy":        {services{caddy, want("web")}, services{web}, true, "caddy goes first"},
		"for Caddy's port": {services{caddy}, services{web, want("caddy")}, false, "caddy frees a port"},
		"for its own port": {services{caddy}, services{want("caddy", routed("a.com:80"))}, false, ""},
		"beside Caddy":     {services{caddy}, services{web}, false, "add --prune"},
		"back to Caddy":    {services{web}, services{caddy, want("web")}, false, "web hands over routes"},
		"new certificate": {
			services{want("web", routed("a.com:80,cert=one")), want("api", routed("a.com/api:80,cert=one"))},
			services{want("web", routed("a.com:80,cert=two")), want("api", routed("a.com/api:80,cert=two"))}, false, "web hands over routes, api hands over routes",
		},
	} {
		s, r := stackOf(swarm.TaskStateRunning, c.has...), releaseOf(c.wants...)
		var unwanted []string
		if c.prune {
			unwanted = missingServices(s.RunningRelease(), r)
		}

		got := Conflicts(s, r, unwanted)
		for _, st := range NewPlan(s, r, unwanted) {
			for verb, does := range map[string]bool{"hands over routes": st.HandsOverRoutes, "goes first": st.RemoveFirst, "frees a port": st.FreedPorts != nil} {
				if does {
					got = append(got, fmt.Sprint(st.Spec.Name, " ", verb))
				}
			}
		}
		if text := strings.Join(got, ", "); text != c.want && (!strings.Contains(text, ":") || c.want == "" || !strings.Contains(text, c.want)) {
			t.Errorf("%s: %q, want %q", name, text, c.want)
		}
	}
}

func TestRouteStaysUntilItsRecipientIsReady(t *testing.T) {
	a, b := routed("a.com:80"), routed("b.com:80")
	type services = []api.ReleaseService

	for name, c := range map[string]struct {
		has, wants services
		first      string
	}{
		"moved":        {services{want("web", a)}, services{want("web"), want("api", a)}, "api"},
		"moved, later": {services{want("web", a)}, services{want("web"), want("db"), want("api", a, after("db", api.ConditionHealthy))}, "db"},
		"needs it":     {services{want("web", a)}, services{want("web"), want("api", a, after("web", api.ConditionHealthy))}, "web"},
		"its data too": {services{want("web", a, withData)}, services{want("web"), want("api", a, withData)}, "web api"},
		"swapped":      {services{want("web", a), want("api", b)}, services{want("web", b), want("api", a)}, "web api"},
	} {
		s := stackOf(swarm.TaskStateRunning, c.has...)
		r := NewRollout(NewPlan(s, releaseOf(c.wants...), nil), nil)
		r.Observe(s, time.Now())

		var first []string
		for _, p := range r.ReadySteps() {
			first = append(first, p.Spec.Name)
		}
		if got := strings.Join(first, " "); got != c.first {
			t.Errorf("%s: %q begin, want %q", name, got, c.first)
		}
	}
}

func TestRollbackReturnsARoute(t *testing.T) {
	was := want("web", routed("a.com:80"))
	s := stackOf(swarm.TaskStateRunning, was)
	p := NewPlan(s, releaseOf(want("api", routed("a.com:80")), want("web", after("api", api.ConditionHealthy))), nil)
	back := newRollbackPlan(s, p, s.RunningRelease())

	s.storeService(want("web")) // api has taken it, and web's own step has not begun
	s.storeService(want("api", routed("a.com:80")))
	if undo := back.Steps(s, NewRollout(p, nil)); undo.Step("web") == nil || !slices.Equal(undo.RouteDonors(), []string{"api"}) {
		t.Errorf("%+v", undo.ToAPI())
	}
}

func TestInheritingRoutesAreLabelled(t *testing.T) {
	state := stackOf(swarm.TaskStateRunning, want("web", routed("a.com:80,auth=team a.com/own:80")))
	for _, c := range []struct {
		toRemove []string
		want     string
	}{{nil, "a.com/api=a.com"}, {[]string{"web"}, ""}} {
		release := releaseOf(want("api", routed("a.com/api:80 a.com/hook:80,auth=off b.com:80,auth=team b.com/api:80")))
		LabelInheritingRoutes(state, release, c.toRemove)
		if got := release.Services[0].Spec.Labels[api.LabelInherits]; got != c.want {
			t.Errorf("without %v: %q", c.toRemove, got)
		}
	}
}
