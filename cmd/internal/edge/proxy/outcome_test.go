package proxy

import (
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/netip"
	"strings"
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
			upstream, server := newPipes(), &http.Server{Handler: c.app}
			go func() { _ = server.Serve(upstream) }()
			defer server.Close()
			s.dial = func(context.Context, netip.AddrPort) (net.Conn, error) { return upstream.dial(visitor), nil }
			s.Set(wire.Table{})
			s.Set(simulated)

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
