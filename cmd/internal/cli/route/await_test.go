package route

import (
	"context"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/moby/moby/api/types/swarm"
	"github.com/moby/moby/client"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/routing"
)

type lister func() api.RouteStatus

func (l lister) Routes(context.Context, client.Filters) ([]api.RouteStatus, error) {
	return []api.RouteStatus{l()}, nil
}

func (l lister) Probe(context.Context, api.ProbeRequest) (api.ProbeResponse, error) {
	return api.ProbeResponse{Routes: []*api.ProbeResult{{Status: 200}}}, nil
}

func TestOnlyAnAnswerIsCalledOne(t *testing.T) {
	route := api.RouteStatus{Route: api.Route{Host: "a.com", Port: 80}, Service: "web", Ready: 1, Answering: []string{"host1"}}
	for want, result := range map[string]*api.ProbeResult{
		"is set up on host1 (not tried)":   nil,
		"answers on host1 (404 Not Found)": {Status: 404},
		"gives 500 Internal Server Error":  {Status: 500},
		"gives endless redirects":          {Status: 301, Loop: true},
		"gives no answer":                  {Failure: api.ProbeTimeout},
	} {
		if got := verdict(route, result, time.Now()); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}

func TestAwait(t *testing.T) {
	ordering := func(r *api.RouteStatus) { r.Certificate, r.Pending = &api.CertificateStatus{}, true }
	for name, c := range map[string]struct {
		trouble      func(*api.RouteStatus)
		lasts, takes time.Duration
		want         string
	}{
		"ready":   {ordering, 0, 0, "  web   https://a.com   answers on 2 hosts (200 OK)\n"},
		"ordered": {ordering, 5 * time.Second, 5 * time.Second, "answers on 2 hosts (200 OK)\n"},
		"slow CA": {ordering, time.Hour, ShortTimeout, "does not answer yet\nNo certificate yet for a.com: "},
		"no account": {
			func(r *api.RouteStatus) { r.Certificate = &api.CertificateStatus{Error: routing.NoAccount} }, time.Hour, 0, "cluster update --acme-email",
		},
		"a host is down": {
			func(r *api.RouteStatus) { r.Silent = map[string]string{"host3": "it is down"} }, time.Hour, grace,
			"answers on 2 of 3 hosts (200 OK)\nNo answer on host3: it is down.\n",
		},
		"wrong port": {
			func(r *api.RouteStatus) { r.Ready, r.Deaf = 0, 1 }, time.Hour, 0,
			"yet\nService web does not listen on port 80, the target of a.com: ",
		},
		"scaled to 0": {func(r *api.RouteStatus) { r.Ready = 0 }, time.Hour, 0, "yet\nNo replica is ready for a.com: see `minictl service ps web`"},
	} {
		synctest.Test(t, func(t *testing.T) {
			began, out := time.Now(), &strings.Builder{}
			status := func() api.RouteStatus {
				r := api.RouteStatus{
					Route: api.Route{Host: "a.com", Port: 80, Issuer: api.IssuerACME}, Service: "web", Ready: 1, Answering: []string{"host1", "host2"},
					Certificate: &api.CertificateStatus{Serial: "1", NotAfter: began.Add(24 * time.Hour)},
				}
				if time.Since(began) < c.lasts {
					c.trouble(&r)
				}
				return r
			}

			web := swarm.ServiceSpec{Annotations: swarm.Annotations{Labels: map[string]string{api.LabelRoutes: "a.com:80"}}}
			Await(t.Context(), lister(status), out, &strings.Builder{}, []swarm.ServiceSpec{web}, ShortTimeout)
			if time.Since(began) != c.takes || !strings.Contains(out.String(), c.want) {
				t.Errorf("%s: after %s:\n%s", name, time.Since(began), out)
			}
		})
	}

	Await(t.Context(), nil, nil, nil, []swarm.ServiceSpec{{}}, DefaultTimeout) // without routes it asks and says nothing
}

func FuzzLogLine(f *testing.F) {
	f.Add([]byte(`{"path":"/\u001b[2J","status":200}`))
	f.Add([]byte("null"))
	f.Fuzz(func(t *testing.T, text []byte) {
		line := api.LogLine{Host: "host1", Text: text}
		if shown := asText(line); strings.ContainsAny(shown, "\x1b\n") || !strings.Contains(string(asJSON(line)), `"node":"host1"`) {
			t.Fatalf("%q, %s", shown, asJSON(line))
		}
	})
}
