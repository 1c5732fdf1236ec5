package server

import (
	"context"
	"net"
	"net/http"
	"slices"
	"strings"
	"testing"

	"github.com/moby/moby/api/types/container"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/apierror"
)

// TestWebPage serves the page at two paths, by whatever name a network knows this host, and on loopback by its own names only.
func TestWebPage(t *testing.T) {
	page := http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { _, _ = w.Write([]byte("hello")) })
	alone := WebPage(page)
	for _, tt := range []struct {
		method, path, host, local string
		code                      int
	}{
		{"GET", "/", "localhost:80", "127.0.0.1", 200}, {"HEAD", "/", "[::1]:80", "::1", 200}, {"GET", "/ui", "127.0.0.1", "127.0.0.1", 200},
		{"GET", "/", "evil.example:80", "127.0.0.1", 403}, {"GET", "/", "host1:7947", "10.0.0.1", 200},
		{"POST", "/", "localhost", "127.0.0.1", 405}, {"GET", "/containers/json", "localhost", "127.0.0.1", 404},
	} {
		r := newRequest(tt.method, tt.path, "")
		r.Host = tt.host
		r = r.WithContext(context.WithValue(r.Context(), http.LocalAddrContextKey, &net.TCPAddr{IP: net.ParseIP(tt.local)}))
		if w := record(alone, r); w.Code != tt.code {
			t.Errorf("%+v: %d", tt, w.Code)
		}
	}

	f := &fakes{}
	cfg := f.config(t)
	if w := record(New(cfg), newRequest("GET", "/", "")); w.Code != 404 {
		t.Error("without a page:", w.Code)
	}
	cfg.Page = page
	for _, path := range []string{"/", "/ui"} {
		if w := record(New(cfg), newRequest("GET", path, "")); w.Code != 200 || w.Body.String() != "hello" {
			t.Error(path, w.Code, w.Body)
		}
	}
}

type fakeOverview struct{}

func (fakeOverview) HostRisks(context.Context) []api.HostRisk { return nil }

func (fakeOverview) StackUsage(context.Context) []api.StackUsage { return nil }

func (fakeOverview) Health(context.Context) (string, []api.Finding) {
	return "1 of 2 hosts down", []api.Finding{{Severity: api.SeverityError, Cause: "Host h2 is down."}}
}

func (fakeOverview) Everywhere(context.Context) []api.ClusterContainer {
	return []api.ClusterContainer{{Host: "h2", ID: "1", Name: "db", State: "running"}}
}

func (fakeOverview) Elsewhere(_ context.Context, ref string) []string {
	return map[string][]string{"db": {"h2"}, "web": {"h2", "h3"}}[ref]
}

func (fakeOverview) VolumeElsewhere(context.Context, string) []string { return nil }

// TestOverview has the status begin with a verdict, and a refusal say where a container is that is not here.
func TestOverview(t *testing.T) {
	f := &fakes{}
	f.c.inspect = func(ref string) (container.InspectResponse, error) {
		return container.InspectResponse{}, apierror.NoSuchContainer(ref)
	}
	cfg := f.config(t)
	alone := New(cfg)
	cfg.Overview = fakeOverview{}
	h := New(cfg)
	for _, tt := range []struct {
		h          http.Handler
		path, want string
	}{
		{h, "/cluster/status", `"Verdict":"1 of 2 hosts down","Findings":[{"Severity":"error","Cause":"Host h2 is down."}]`},
		{h, "/cluster/containers", `[{"Host":"h2","ID":"1","Name":"db","Image":"","State":"running","Restarts":0,"ExitCode":0}]`},
		{alone, "/cluster/containers", "knows of none"},
		{h, "/containers/db/json", `{"message":"No such container: db (it is on h2)"}`},
		{h, "/containers/web/json", `{"message":"No such container: web (it is on h2 and h3)"}`},
		{h, "/containers/nobody/json", `{"message":"No such container: nobody"}`},
		{alone, "/containers/db/json", `{"message":"No such container: db"}`},
	} {
		if body := record(tt.h, newRequest("GET", tt.path, "")).Body.String(); !strings.Contains(body, tt.want) {
			t.Errorf("%s: %s, want %s", tt.path, body, tt.want)
		}
	}

	if hosts := record(h, newRequest("GET", "/containers/web/json", "")).Header()[api.ElsewhereHeader]; !slices.Equal(hosts, []string{"h2", "h3"}) {
		t.Errorf("programs are told %q", hosts)
	}
}

func TestOnlyTheRequestedContainerIsCodedAsMissing(t *testing.T) {
	f := &fakes{}
	f.c.inspect = func(string) (container.InspectResponse, error) {
		return container.InspectResponse{}, apierror.NoSuchContainer("db")
	}
	h := New(f.config(t))
	for name, want := range map[string]string{"db": "no-such-container", "web": ""} {
		if code := record(h, newRequest("GET", "/containers/"+name+"/json", "")).Header().Get(api.CodeHeader); code != want {
			t.Errorf("the code for %s is %q", name, code)
		}
	}
}
