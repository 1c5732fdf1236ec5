package httpprobe

import (
	"context"
	"fmt"
	"io"
	"log"
	"net"
	"net/http"
	"net/http/httptest"
	"testing"
	"time"

	"github.com/minictl/minictl/cmd/internal/api"
)

func probeServer(ctx context.Context, handler http.HandlerFunc, start func(*httptest.Server), route api.Route) api.ProbeResult {
	server := httptest.NewUnstartedServer(handler)
	server.Config.ErrorLog = log.New(io.Discard, "", 0)
	start(server)
	defer server.Close()

	dial := func(context.Context, string) (net.Conn, error) {
		return net.Dial("tcp", server.Listener.Addr().String())
	}
	return Replica(ctx, dial, route)
}

func TestReplica(t *testing.T) {
	plain := (*httptest.Server).Start
	onlyHTTP2 := func(s *httptest.Server) {
		s.Config.Protocols = &http.Protocols{}
		s.Config.Protocols.SetUnencryptedHTTP2(true)
		s.Start()
	}
	status := func(code int) http.HandlerFunc {
		return func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(code) }
	}
	redirect := func(to string) http.HandlerFunc {
		return func(w http.ResponseWriter, r *http.Request) {
			if r.URL.Path != "/" {
				w.WriteHeader(500)
				return
			}
			http.Redirect(w, r, to, http.StatusFound)
		}
	}
	grpc := func(w http.ResponseWriter, _ *http.Request) { w.Header().Set("Content-Type", "application/grpc") }
	drop := func(http.ResponseWriter, *http.Request) { panic(http.ErrAbortHandler) }
	stream := func(w http.ResponseWriter, r *http.Request) {
		_ = http.NewResponseController(w).Flush()
		<-r.Context().Done()
	}

	for name, c := range map[string]struct {
		handler http.HandlerFunc
		start   func(*httptest.Server)
		want    api.ProbeResult
	}{
		"bad request":         {status(400), plain, api.ProbeResult{Status: 400}},
		"a broken login page": {redirect("/login"), plain, api.ProbeResult{Status: 500}},
		"another site":        {redirect("https://b.test/login"), plain, api.ProbeResult{Status: 302}},
		"a loop":              {redirect("https://a.test/"), plain, api.ProbeResult{Status: 302, Loop: true}},
		"an endless body":     {stream, plain, api.ProbeResult{Status: 200}},
		"gRPC":                {grpc, onlyHTTP2, api.ProbeResult{Status: 200}},
		"TLS":                 {status(200), (*httptest.Server).StartTLS, api.ProbeResult{Failure: api.ProbeTLS}},
		"dropped":             {drop, plain, api.ProbeResult{Failure: api.ProbeClosed}},
	} {
		if got := probeServer(t.Context(), c.handler, c.start, api.Route{Host: "a.test"}); got != c.want {
			t.Errorf("%s: got %#v, want %#v", name, got, c.want)
		}
	}
}

func TestReplicaHangs(t *testing.T) {
	ctx, cancel := context.WithTimeout(t.Context(), 50*time.Millisecond)
	defer cancel()
	hang := func(_ http.ResponseWriter, r *http.Request) { <-r.Context().Done() }
	if got := probeServer(ctx, hang, (*httptest.Server).Start, api.Route{Host: "a.test"}); got.Failure != api.ProbeTimeout {
		t.Errorf("got %#v", got)
	}
}

func TestReplicaIsAskedAsByAProxy(t *testing.T) {
	for route, want := range map[api.Route]string{
		{Host: "a.test", Path: "/api"}:              "a.test /api [https] []",
		{Host: "a.test", Path: "/api", Strip: true}: "a.test / [https] [/api]",
		{Host: "*.a.test", Plain: true}:             "minictl-probe.a.test / [http] []",
	} {
		var got string
		record := func(_ http.ResponseWriter, r *http.Request) {
			got = fmt.Sprintf("%s %s %v %v", r.Host, r.RequestURI, r.Header["X-Forwarded-Proto"], r.Header["X-Forwarded-Prefix"])
		}
		probeServer(t.Context(), record, (*httptest.Server).Start, route)
		if got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}
