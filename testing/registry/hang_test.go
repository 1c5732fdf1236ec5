package registry

import (
	"io"
	"net/http"
	"net/http/httptest"
	"testing"
)

func TestGateHangsAndStalls(t *testing.T) {
	const blob = "first rest"
	behind := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { _, _ = io.WriteString(w, blob) }))
	defer behind.Close()
	g := (&Registry{Addr: behind.Listener.Addr().String()}).Gate()

	for passed, fault := range map[string]func() func(){"": g.Hang, "first": func() func() { return g.Stall("d", 5) }} {
		release := fault()
		w, done := httptest.NewRecorder(), make(chan struct{})
		go func() {
			defer close(done)
			g.ServeHTTP(w, httptest.NewRequest(http.MethodGet, "/v2/app/blobs/d", nil))
		}()

		if err := g.Await(t.Context(), func() bool { return g.Waiting() == 1 }); err != nil || w.Body.String() != passed {
			t.Errorf("while it waits: %q, %v; want %q", w.Body, err, passed)
		}
		release()
		<-done
		if w.Body.String() != blob {
			t.Errorf("after the release: %q", w.Body)
		}
	}
}
