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
	brokenInside := func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path != "/" {
			broken(w, r)
		}
	}
	brokenLogin := func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/" {
			http.Redirect(w, r, "/login", http.StatusFound)
		}
		brokenInside(w, r)
	}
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
		"many broken pages":     {brokenInside, "/item/N", time.Second, true},
		"one broken page":       {brokenInside, "/feed?page=N", time.Second, false},
		"a broken login":        {brokenLogin, "/", time.Second, true},
		"the only endpoint":     {broken, "/orders", time.Second, true},
		"a frozen front page":   {frozen, "/", time.Second, true},
		"with patient visitors": {frozen, "/", time.Hour, true},
		"a frozen API":          {frozen, "/graphql", time.Second, true},
		"long polls":            {polls, "/poll/N", 2 * time.Second, false},
		"event streams":         {events, "/", 2 * time.Second, false},
	} {
		simulate(t, func(t *testing.T, s sim) {
			defer s.replaceApp(c.app).Close()

			go s.checkRoutes()
			for i := range 80 {
				conn := s.plain.dial(visitor)
				go func() { _, _ = io.Copy(io.Discard, conn) }()
				fmt.Fprint(conn, getOf(strings.ReplaceAll(c.path, "N", fmt.Sprint(i))))
				time.AfterFunc(c.patience, func() { conn.Close() })
				pass(time.Second)
			}
			if got := s.Counts()[0]; isFailing(got) != c.failing {
				t.Errorf("%s: %+v", name, got)
			}
			pass(2 * time.Hour)
		})
	}
}

func TestFrozenSiteWithOneVisitorFailsWithin20Seconds(t *testing.T) {
	simulate(t, func(t *testing.T, s sim) {
		defer s.replaceApp(func(_ http.ResponseWriter, r *http.Request) { <-r.Context().Done() }).Close()
		conn := s.send(visitor, getOf("/"))
		pass(2 * time.Second)
		conn.Close()

		pass(18 * time.Second)
		if got := s.Counts()[0]; !isFailing(got) {
			t.Errorf("%+v", got)
		}
		pass(2 * time.Hour)
	})
}

func (s sim) replaceApp(app http.HandlerFunc) io.Closer {
	upstream, server := newPipes(), &http.Server{Handler: app}
	go func() { _ = server.Serve(upstream) }()
	s.dial = func(context.Context, netip.AddrPort) (net.Conn, error) { return upstream.dial(visitor), nil }
	s.Set(wire.Table{})
	onDuty := simulated
	onDuty.ChecksRoutes = true
	s.Set(onDuty)
	return server
}

func isFailing(counts wire.Counts) bool {
	return counts.FailedCheck != nil || traffic.Summarize(counts.Recent).Failing
}

func TestChecksOfAQuietSite(t *testing.T) {
	simulate(t, func(t *testing.T, s sim) {
		var status, checks, others atomic.Int32
		defer s.replaceApp(func(w http.ResponseWriter, r *http.Request) {
			if r.URL.Path == "/" {
				checks.Add(1)
			} else {
				others.Add(1)
			}
			w.WriteHeader(int(status.Load()))
		}).Close()
		want := func(answer int32, after time.Duration, failing bool) {
			t.Helper()
			status.Store(answer)
			pass(after)
			if got := s.Counts()[0]; isFailing(got) != failing {
				t.Errorf("after %s of status %d: %+v", after, answer, got)
			}
		}

		want(500, time.Minute, false)
		responseOn(s.send(visitor, getOf("/unsubscribe")))
		want(500, 15*time.Second, true)
		want(500, 10*time.Minute, true)
		want(400, 15*time.Second, false) // it has never done better

		go s.checkRoutes()
		checks.Store(0)
		want(404, 10*time.Minute+30*time.Second, false)
		if checks.Load() != 10 || others.Load() != 1 {
			t.Errorf("%d checks in ten minutes, and the visitor's request came %d times", checks.Load(), others.Load())
		}
		want(400, time.Minute, true)
		want(200, 15*time.Second, false)
	})
}
