package overview

import (
	"context"
	"testing"
	"time"

	"github.com/minictl/minictl/cmd/internal/api"
)

func TestProblemsOfRoutes(t *testing.T) {
	onEdge := []Container{{Name: "same", State: "running", Networks: []Endpoint{{Network: "e", Name: api.EdgeNetwork}}}}
	o := (&cluster{status: hosts("a", "b", "c"), report: map[string]Report{
		"a": {Proxy: Proxy{Wanted: true, Running: true}, Containers: onEdge},
		"b": {Proxy: Proxy{Wanted: true, Error: "nginx has port 80"}, Containers: onEdge},
		"c": {},
	}}).overview()

	o.cfg.Routes = func(context.Context) ([]api.RouteStatus, error) {
		until := func(days int) *api.CertificateStatus {
			return &api.CertificateStatus{Serial: "1", NotAfter: time.Now().AddDate(0, 0, days)}
		}
		return []api.RouteStatus{
			{Route: api.Route{Host: "good.com"}, Certificate: until(30)},
			{Route: api.Route{Host: "good.com"}, Certificate: until(30), Shadowed: "web"},
			{Route: api.Route{Host: "old.com"}, Certificate: until(3)},
			{Route: api.Route{Host: "old.com", Path: "/api"}, Certificate: until(3)},
			{Route: api.Route{Host: "new.com"}, Certificate: &api.CertificateStatus{Error: "no record"}},
			{Route: api.Route{Host: "plain.com", Plain: true}},
		}, nil
	}

	want := "1 name lacks a certificate, 1 host does not serve the routes, 1 certificate needs renewal, 1 route is shadowed"
	if v := o.Look(t.Context()); v.Verdict != want || len(v.Findings) != 4 {
		t.Errorf("%s: %v", v.Verdict, v.Findings)
	}
}
