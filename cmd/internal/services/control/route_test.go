package control

import (
	"fmt"
	"strings"
	"sync"
	"testing"

	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/routing"
	"github.com/minictl/minictl/cmd/internal/services/object"
)

func withRoutes(name, routes string, changes ...func(*swarm.ServiceSpec)) swarm.ServiceSpec {
	s := web()
	s.Name, s.Labels = name, map[string]string{api.LabelRoutes: routes}
	for _, change := range changes {
		change(&s)
	}
	return s
}

func publishing(port uint32, mode swarm.PortConfigPublishMode) func(*swarm.ServiceSpec) {
	return func(s *swarm.ServiceSpec) {
		s.EndpointSpec = &swarm.EndpointSpec{Ports: []swarm.PortConfig{{PublishedPort: port, TargetPort: 80, PublishMode: mode}}}
	}
}

// apply creates or updates a service, and returns its warnings or its error.
func apply(t *testing.T, c *Control, spec swarm.ServiceSpec, o api.ServiceOptions) string {
	s, err := c.ServiceInspect(t.Context(), spec.Name, false)
	if err != nil {
		r, err := c.ServiceCreate(t.Context(), spec, o)
		return said(r.Warnings, err)
	}

	r, err := c.ServiceUpdate(t.Context(), spec.Name, s.Version.Index, spec, o)
	return said(r.Warnings, err)
}

func said(warnings []string, err error) string {
	if err != nil {
		return "refused: " + err.Error()
	}
	return strings.Join(warnings, "\n")
}

func mustApply(t *testing.T, c *Control, specs ...swarm.ServiceSpec) {
	t.Helper()
	for _, spec := range specs {
		if got := apply(t, c, spec, api.ServiceOptions{}); strings.HasPrefix(got, "refused") {
			t.Fatal(got)
		}
	}
}

func TestServiceFollowsOneFromTheFuture(t *testing.T) {
	c := newControl(t)
	mustApply(t, c, withRoutes("first", ""))
	first, err := serviceKind.one(t.Context(), c.records(), "first")
	if err != nil {
		t.Fatal(err)
	}
	first.Created = first.Created.AddDate(1, 0, 0)
	put(t, c, object.KeyService+first.ID, first)

	mustApply(t, c, withRoutes("web", ""), withRoutes("web", "a.com:80"))
	if object.CompareByCreation(first, storedWeb(t, c)) >= 0 {
		t.Error("the second service passes for the first")
	}
}

func TestRefusedRoutes(t *testing.T) {
	c := newControl(t)
	mustApply(t, c, withRoutes("shop", "a.com:80 www.a.com,redirect=b.com"), withRoutes("there", ""))

	job := func(s *swarm.ServiceSpec) { s.Labels[api.LabelSchedule] = "@daily" }
	onHost := func(s *swarm.ServiceSpec) {
		s.TaskTemplate.Networks = []swarm.NetworkAttachmentConfig{{Target: "host"}}
	}
	for _, name := range []string{"new", "there"} {
		for want, spec := range map[string]swarm.ServiceSpec{
			"lacks the port":                 withRoutes(name, "b.com"),
			"already in use by service shop": withRoutes(name, "A.com:81"),
			"has one certificate":            withRoutes(name, "a.com/api:80,issuer=cluster"),
			"never reach a replica":          withRoutes(name, "b.com,redirect=www.a.com"),
			"secret create tls":              withRoutes(name, "b.com:80,cert=tls"),
			"host's own network":             withRoutes(name, "b.com:80", onHost),
			"publishes port 443":             withRoutes(name, "", publishing(443, "")),
		} {
			if got := apply(t, c, spec, api.ServiceOptions{}); !strings.HasPrefix(got, "refused") || !strings.Contains(got, want) {
				t.Errorf("%s: %q, want %q", name, got, want)
			}
		}
	}

	if got := apply(t, c, withRoutes("job", "b.com:80", job), api.ServiceOptions{}); !strings.Contains(got, "a job") {
		t.Error(got)
	}
	if got := apply(t, c, withRoutes("own", "", publishing(80, "host")), api.ServiceOptions{}); !strings.HasPrefix(got, "service own publishes") {
		t.Error(got)
	}
}

func TestRouteBesidePort(t *testing.T) {
	c := newControl(t)
	mustApply(t, c, withRoutes("caddy", "", publishing(80, "")))
	if got := apply(t, c, withRoutes("web", "a.com:80"), api.ServiceOptions{}); !strings.Contains(got, "refused: service caddy publishes port 80") {
		t.Error(got)
	}
	mustApply(t, c, withRoutes("caddy", "b.com:80"), withRoutes("web", "a.com:80"))
}

func TestRaceForARoute(t *testing.T) {
	c := newControl(t)
	var wg sync.WaitGroup
	answers := make([]string, 6)
	for i := range answers {
		wg.Go(func() { answers[i] = apply(t, c, withRoutes(fmt.Sprint("web", i), "a.com:80"), api.ServiceOptions{}) })
	}
	wg.Wait()

	all, _ := object.Services(t.Context(), c.Store, true)
	if len(all) != 1 || strings.Count(strings.Join(answers, "\n"), "in use by service "+all[0].Spec.Name) != len(answers)-1 {
		t.Errorf("%d services, %q", len(all), answers)
	}
}

func TestChangeOfRoutesReplacesNothing(t *testing.T) {
	c := newControl(t)
	mustApply(t, c, withRoutes("web", "a.com:80"), withRoutes("web", "b.com:81"))
	if s, _ := c.ServiceInspect(t.Context(), "web", false); s.UpdateStatus != nil {
		t.Errorf("%+v", s.UpdateStatus)
	}

	mustApply(t, c, withRoutes("other", "a.com:80"))
	if got := apply(t, c, withRoutes("web", "b.com:81"), api.ServiceOptions{Rollback: "previous"}); !strings.Contains(got, "in use by service other") {
		t.Errorf("a rollback to a route that is taken: %q", got)
	}
}

func TestTakingARoute(t *testing.T) {
	c := newControl(t)
	mustApply(t, c, withRoutes("old", "a.com:80 a.com/api:80 b.com:80"), withRoutes("other", "c.com:80"))
	taking := c.WithRoutesTakenFrom([]string{"old"})

	for _, step := range [][2]string{
		{"a.com:80 c.com:80", "a.com:80 a.com/api:80 b.com:80"}, // refused as a whole
		{"a.com:80,issuer=cluster", "a.com/api:80,issuer=cluster b.com:80"},
	} {
		apply(t, taking, withRoutes("new", step[0]), api.ServiceOptions{})
		if s, _ := c.ServiceInspect(t.Context(), "old", false); s.Spec.Labels[api.LabelRoutes] != step[1] || s.UpdateStatus != nil {
			t.Errorf("after %s: %v", step[0], s.Spec.Labels)
		}
	}
}

func TestRequestTakesRoutes(t *testing.T) {
	c := newControl(t)
	from := func(s *swarm.ServiceSpec) { s.Labels[routing.LabelFrom] = "web other" }
	mustApply(t, c, withRoutes("web", "a.com:80 b.com:80"), withRoutes("api", "a.com:81", from))

	for name, want := range map[string]string{"web": "b.com:80", "api": "a.com:81"} {
		s, err := c.ServiceInspect(t.Context(), name, false)
		if err != nil || s.Spec.Labels[api.LabelRoutes] != want || s.Spec.Labels[routing.LabelFrom] != "" {
			t.Errorf("%s: %v, %v", name, s.Spec.Labels, err)
		}
	}
}

func TestAStackThatLosesItsRoutesIsWarned(t *testing.T) {
	c := newControl(t)
	inStack := func(s *swarm.ServiceSpec) { s.Labels[api.LabelStack] = "shop" }

	for _, silence := range [][]api.Code{nil, {api.CodeRoutesLost}} {
		mustApply(t, c, withRoutes("web", "a.com:80", inStack))
		got := apply(t, c, withRoutes("web", "", inStack), api.ServiceOptions{Silence: silence})
		if strings.Contains(got, "no longer answers for https://a.com") != (silence == nil) {
			t.Errorf("with %v: %q", silence, got)
		}
	}
}

func TestANewServiceSucceedsAnother(t *testing.T) {
	for routes, left := range map[string]string{
		"a.com:81":                "a.com:80 b.com:80",
		"a.com:81,issuer=cluster": "b.com:80", // a name has one certificate
		"a.com,redirect=b.com":    "b.com:80",
	} {
		c := newControl(t)
		mustApply(t, c, withRoutes("old", "a.com:80 b.com:80"))
		mustApply(t, c.WithRouteHandoverFrom([]string{"old"}), withRoutes("new", routes))

		if s, _ := c.ServiceInspect(t.Context(), "old", false); s.Spec.Labels[api.LabelRoutes] != left {
			t.Errorf("beside %s: %v", routes, s.Spec.Labels)
		}
	}
}
