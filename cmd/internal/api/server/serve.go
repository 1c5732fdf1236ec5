package server

import (
	"context"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"sync"
	"time"

	"github.com/minictl/minictl/cmd/internal/api/server/router"
)

// shutdownGrace is how long calls may take to end once serving stops.
const shutdownGrace = 5 * time.Second

// Serve serves h on l until ctx ends, then closes l and waits for all calls, including hijacked ones. Streams (attach,
// logs, events, wait) end at once; other calls get shutdownGrace.
func Serve(ctx context.Context, log *slog.Logger, l net.Listener, h http.Handler) error {
	if l.Addr().Network() == "tcp" {
		h = refuseSites(h)
	}

	untilShutdown, beginShutdown := context.WithCancel(ctx)
	defer beginShutdown()

	untilGraceEnds, endGrace := context.WithCancel(context.WithoutCancel(ctx))
	defer endGrace()

	var calls sync.WaitGroup
	srv := &http.Server{
		Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			calls.Add(1)
			defer calls.Done()
			h.ServeHTTP(w, r)
		}),
		BaseContext: func(net.Listener) context.Context {
			return router.WithShutdown(untilShutdown, untilGraceEnds)
		},
		ConnContext:       router.WithConn,
		ReadHeaderTimeout: 30 * time.Second,
		ErrorLog:          slog.NewLogLogger(log.Handler(), slog.LevelDebug),
	}

	serveErr := make(chan error, 1)
	go func() { serveErr <- srv.Serve(l) }()
	var err error
	select {
	case err = <-serveErr:
		err = fmt.Errorf("serve API on %s: %w", l.Addr(), err)
		beginShutdown()
	case <-ctx.Done():
		grace, cancel := context.WithTimeout(untilGraceEnds, shutdownGrace)
		_ = srv.Shutdown(grace) // calls that outlast the grace period are cancelled below
		cancel()
		<-serveErr
	}

	endGrace()
	_ = srv.Close()
	calls.Wait()
	return err
}
