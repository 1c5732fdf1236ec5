package server

import (
	"context"
	"errors"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/moby/moby/api/types/build"
	"github.com/moby/moby/client"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/runtime/image"
)

// fakeBuilder hands the far end of each connection to the test.
type fakeBuilder struct {
	conns   chan net.Conn
	header  map[string][]string
	pruned  []image.CachePrune
	refusal error
}

func (f *fakeBuilder) Dial(context.Context) (net.Conn, error) {
	if f.refusal != nil {
		return nil, f.refusal
	}
	near, far := net.Pipe()
	f.conns <- far
	return near, nil
}

func (f *fakeBuilder) Session(ctx context.Context, header map[string][]string) (io.ReadWriteCloser, error) {
	f.header = header
	return f.Dial(ctx)
}

func (*fakeBuilder) Cache(context.Context) ([]build.CacheRecord, error) { return nil, nil }

func (f *fakeBuilder) Prune(_ context.Context, o image.CachePrune) (build.CachePruneReport, error) {
	f.pruned = append(f.pruned, o)
	return build.CachePruneReport{}, nil
}

func builderCall(cfg Config, target string, header http.Header) *httptest.ResponseRecorder {
	cfg.Log = slog.New(slog.DiscardHandler)
	req, w := httptest.NewRequest(http.MethodPost, target, nil), httptest.NewRecorder()
	req.Header = header
	New(cfg).ServeHTTP(w, req)
	return w
}

func TestBuilderTunnels(t *testing.T) {
	f := &fakeBuilder{conns: make(chan net.Conn, 1)}
	srv := httptest.NewServer(New(Config{Log: slog.New(slog.DiscardHandler), Builder: f}))
	defer srv.Close()

	cl, err := client.New(client.WithHost("tcp://" + srv.Listener.Addr().String()))
	if err != nil {
		t.Fatal(err)
	}
	defer cl.Close()

	session := map[string][]string{"X-Docker-Expose-Session-Uuid": {"s1"}}
	for _, route := range []string{"/grpc", "/session"} {
		conn, err := cl.DialHijack(t.Context(), route, "h2c", session)
		if err != nil {
			t.Fatal(err)
		}

		_, _ = io.WriteString(conn, "to the builder")
		_ = conn.Close()
		if got, err := io.ReadAll(<-f.conns); string(got) != "to the builder" || err != nil {
			t.Errorf("%s: %q, %v", route, got, err)
		}
	}
	if !reflect.DeepEqual(f.header, session) {
		t.Errorf("the session's header: %v", f.header)
	}

	conn, err := net.Dial("tcp", srv.Listener.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()

	_, _ = io.WriteString(conn, "POST /session HTTP/1.1\r\nHost: d\r\nUpgrade: h2c\r\nTransfer-Encoding: chunked\r\n\r\n0\r\n\r\nframe")
	if got, _ := io.ReadAll(io.LimitReader(<-f.conns, 5)); string(got) != "frame" {
		t.Errorf("after a chunked body: %q", got)
	}
}

func TestBuilderSaysWhyItDoesNotStart(t *testing.T) {
	cfg := Config{Builder: &fakeBuilder{refusal: errors.New("no runc")}}
	if w := builderCall(cfg, "/grpc", http.Header{"Upgrade": {"h2c"}}); w.Header().Get(api.HeaderBuilderError) != "no runc" {
		t.Errorf("%d %v", w.Code, w.Header())
	}
	if w := builderCall(cfg, "/grpc", http.Header{}); w.Code != http.StatusBadRequest {
		t.Errorf("without an upgrade: %d %s", w.Code, w.Body)
	}
}

// docker 20.10 opens a session, and then asks /build for BuildKit's own progress.
func TestBuildTraced(t *testing.T) {
	cfg := Config{Builder: &fakeBuilder{}, Build: fakeBuild(func(o image.Build, _ string, _ api.Progress) (string, error) {
		if o.Session != "s1" || !o.ContextInSession || o.Remote != "" {
			t.Errorf("%+v", o)
		}
		o.Trace([]byte("step"))
		return "sha256:1", nil
	})}

	w := builderCall(cfg, "/v1.41/build?version=2&session=s1&remote=client-session&q=1", http.Header{})
	const want = `{"id":"moby.buildkit.trace","aux":"c3RlcA=="}
{"id":"moby.image.id","aux":{"ID":"sha256:1"}}
{"stream":"sha256:1\n"}
`
	if w.Body.String() != want {
		t.Errorf("%d %s", w.Code, w.Body)
	}

	for query, code := range map[string]int{"remote=client-session": 400, "session=s1&remote=upload-request": 501} {
		if w := builderCall(cfg, "/build?version=2&"+query, http.Header{}); w.Code != code {
			t.Errorf("%s: %d %s", query, w.Code, w.Body)
		}
	}
}

func TestBuildPrune(t *testing.T) {
	for query, want := range map[string][]image.CachePrune{
		"": {{}},
		"all=1&keep-storage=1&max-used-space=2&min-free-space=3": {{All: true, Reserved: 1, MaxUsed: 2, MinFree: 3}},
		`filters={"until":["2h"]}`:                               {{Unused: 2 * time.Hour}},
		`filters={"type":["exec.cachemount"],"label!":["a"]}`:    {{Filters: []string{`type=="exec.cachemount"`}}},
		`filters={"private":["true"]}`:                           {{Filters: []string{"private"}}},
		`filters={"label":["a"]}`:                                nil,
	} {
		f := &fakeBuilder{}
		w := builderCall(Config{Builder: f}, "/build/prune?"+strings.ReplaceAll(query, `"`, "%22"), http.Header{})
		for i := range f.pruned {
			f.pruned[i].Unused = f.pruned[i].Unused.Round(time.Hour)
		}
		if w.Code != http.StatusOK || !reflect.DeepEqual(f.pruned, want) {
			t.Errorf("%s: %d %s %+v", query, w.Code, w.Body, f.pruned)
		}
	}
}
