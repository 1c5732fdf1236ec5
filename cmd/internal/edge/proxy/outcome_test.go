package proxy

import (
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/netip"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/minictl/minictl/cmd/internal/edge/traffic"
	"github.com/minictl/minictl/cmd/internal/edge/wire"
)

func TestWhichRequestsFailARoute(t *testing.T) {
	broken := func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusInternalServerError) }
	frozen := func(_ http.ResponseWriter, r *http.Request) { <-r.Context().Done() }
	polls := func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path != "/" {
			frozen(w, r)
		}
	}
	events := func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Content-Type", "text/event-stream")
		_ = http.NewResponseController(w).Flush()
		frozen(w, r)
	}

	for name, c := range map[string]struct {
		app      http.HandlerFunc
		path     string // N stands for the request's number
		patience time.Duration
		failing  bool
	}{
		"a broken front page":   {broken, "/", time.Second, true},
		"many broken pages":     {broken, "/?p=N", time.Second, true},
		"one broken page":       {broken, "/feed?page=N", time.Second, false},
		"a frozen front page":   {frozen, "/", time.Second, true},
		"with patient visitors": {frozen, "/", time.Hour, true},
		"with hasty visitors":   {frozen, "/", 100 * time.Millisecond, false},
		"a frozen API":          {frozen, "/graphql", time.Second, true},
		"long polls":            {polls, "/poll/N", 2 * time.Second, false},
		"event streams":         {events, "/", 2 * time.Second, false},
	} {
		simulate(t, func(t *testing.T, s sim) {
			defer s.replaceApp(c.app).Close()

			for i := range 25 {
				conn := s.plain.dial(visitor)
				go func() { _, _ = io.Copy(io.Discard, conn) }()
				fmt.Fprint(conn, getOf(strings.ReplaceAll(c.path, "N", fmt.Sprint(i))))
				time.AfterFunc(c.patience, func() { conn.Close() })
				pass(time.Second)
			}
			if got := traffic.Summarize(s.Counts()[0].Recent); got.Failing != c.failing {
				t.Errorf("%s: %+v", name, got)
			}
			pass(2 * time.Hour)
		})
	}
}

func (s sim) replaceApp(app http.HandlerFunc) io.Closer {
	upstream, server := newPipes(), &http.Server{Handler: app}
	go func() { _ = server.Serve(upstream) }()
	s.dial = func(context.Context, netip.AddrPort) (net.Conn, error) { return upstream.dial(visitor), nil }
	s.Set(wire.Table{})
	s.Set(simulated)
	return server
}

func TestOneVisitorRevealsABrokenSite(t *testing.T) {
	simulate(t, func(t *testing.T, s sim) {
		var status, requests atomic.Int32
		defer s.replaceApp(func(w http.ResponseWriter, _ *http.Request) {
			requests.Add(1)
			w.WriteHeader(int(status.Load()))
		}).Close()
		wantAfter := func(d time.Duration, failing bool) {
			t.Helper()
			pass(d)
			if got := traffic.Summarize(s.Counts()[0].Recent); got.Failing != failing {
				t.Errorf("after %s: %+v", d, got)
			}
		}

		status.Store(500)
		responseOn(s.send(visitor, getOf("/")))
		wantAfter(time.Minute, false) // the page has never worked

		status.Store(200)
		responseOn(s.send(visitor, getOf("/")))
		status.Store(500)
		responseOn(s.send(visitor, getOf("/")))
		wantAfter(15*time.Second, true)
		wantAfter(10*time.Minute, true)
		status.Store(200)
		wantAfter(15*time.Second, false)
		requests.Store(0)
		wantAfter(10*time.Minute, false)
		if requests.Load() > 0 {
			t.Error("a sound site gets requests")
		}

		for range 15 { // the first succeeds
			responseOn(s.send(visitor, strings.Replace(getOf("/graphql"), "GET", "POST", 1)))
			status.Store(500)
			pass(time.Second)
		}
		wantAfter(0, true)
	})
}
