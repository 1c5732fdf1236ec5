package server

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"net/url"
	"runtime/debug"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/containerd/errdefs"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/apierror"
	"github.com/minictl/minictl/cmd/internal/api/compat"
	"github.com/minictl/minictl/cmd/internal/api/input"
	"github.com/minictl/minictl/cmd/internal/api/pattern"
)

// Config holds the API's back ends. They are required unless noted, but a witness omits those whose routes it refuses.
type Config struct {
	Log       *slog.Logger
	Container ContainerBackend
	Exec      ExecBackend
	Network   NetworkBackend
	Volume    VolumeBackend
	Transfer  TransferBackend
	Image     ImageBackend
	Files     FileBackend
	Registry  RegistryBackend
	Build     BuildBackend
	System    SystemBackend
	Cluster   ClusterBackend
	Remote    RemoteBackend
	Service   ServiceBackend
	Secret    SecretBackend
	Configs   ConfigBackend
	Contents  ReplaceBackend
	Logs      LogBackend
	// Builder serves buildx and the build cache. It is nil if Build is on an external BuildKit.
	Builder BuilderBackend
	// Copies keeps copies of volumes. Optional.
	Copies CopyBackend
	// Stacks keeps applications and their releases. Optional.
	Stacks StackBackend
	// Joins pins the tags of a deploy that hosts of several processors have. It goes with Stacks.
	Joins JoinBackend
	// Edge reports on routes, and keeps their settings. Optional.
	Edge EdgeBackend
	// OneOff serves compose run. A witness has none.
	OneOff OneOffBackend
	// Doctor diagnoses connectivity. Optional.
	Doctor DoctorBackend
	// Page is the web page, served at / and /ui. Optional.
	Page http.Handler
	// Overview reports on the other hosts. Optional.
	Overview OverviewBackend
	// Witness is set on a host that only votes. It returns the reason why container routes are refused.
	Witness func() string
	// Explain returns advice to append to an error message, or "". Optional.
	Explain func(error) string
}

// server holds the back ends for the handlers; it has no state of its own.
type server struct {
	Config
	routes []route
}

// New returns the handler for the API and the web page. It needs HTTP/1.1, because attach and exec hijack the
// connection.
func New(cfg Config) http.Handler {
	s := &server{Config: cfg}
	s.routes = s.table()
	return s
}

// ServeHTTP finds the route, and turns an error or a panic into an answer.
func (s *server) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	rec := &recorder{ResponseWriter: w}
	defer s.recoverPanic(rec, r)
	h := rec.Header()
	h.Set("Server", "minictl (linux)")
	h.Set("Api-Version", compat.MaxVersion)
	h.Set("Ostype", "linux")
	h.Set("Docker-Experimental", "false")

	s.logRemote(r)
	if err := s.dispatch(rec, r); err != nil {
		s.fail(rec, r, err)
	}
}

// dispatch routes a request. Like docker it checks the version first, since a wrong version affects every call.
func (s *server) dispatch(w http.ResponseWriter, r *http.Request) error {
	text, segs := pattern.Split(r.URL.Path)
	version, err := compat.Negotiate(text, r.UserAgent())
	if err != nil {
		return err
	}

	row, name := find(s.routes, r.Method, segs)
	if row == nil {
		writeError(w, http.StatusNotFound, "page not found")
		return nil
	}

	if s.Witness != nil && !slices.Contains([]string{"_ping", "version", "info", "events", "cluster", "swarm", "nodes"}, segs[0]) {
		return fmt.Errorf("%s: %w", s.Witness(), errdefs.ErrNotImplemented)
	}

	if row.managersOnly() {
		if err := s.checkManager(r.Context()); err != nil {
			return err
		}
	}

	if err := row.checkRemote(r); err != nil {
		return err
	}

	query, err := url.ParseQuery(r.URL.RawQuery)
	if err != nil {
		return apierror.Invalid("invalid query: %s", input.Clip(err.Error()))
	}

	for key, values := range query {
		if strings.Contains(key+strings.Join(values, ""), "\x00") {
			return apierror.Invalid("invalid query: parameter %s holds a NUL character", input.Quote(key))
		}
	}
	return row.serve(w, &call{Request: r, name: name, version: version, query: query})
}

// fail responds with err. If the response has begun it aborts the connection, so that the client notices the
// truncation.
func (s *server) fail(w *recorder, r *http.Request, err error) {
	status := apierror.Status(err)
	known := status == http.StatusNotImplemented || status == http.StatusServiceUnavailable // expected; the client is told why
	if status >= http.StatusInternalServerError && !known {
		s.Log.Error("request failed", "method", r.Method, "path", input.Clip(r.URL.Path), "status", status, "err", err)
	} else {
		s.Log.Debug("request refused", "method", r.Method, "path", input.Clip(r.URL.Path), "status", status, "err", err)
	}
	if w.begun {
		panic(http.ErrAbortHandler)
	}

	err = s.elsewhere(err)
	d := apierror.DetailOf(err)
	for _, host := range d.Hosts {
		w.Header().Add(api.ElsewhereHeader, host)
	}
	if d.Code != "" {
		w.Header().Set(api.CodeHeader, string(d.Code))
	}
	writeError(w, status, s.message(err))
}

// message returns the text of err with any hints appended.
func (s *server) message(err error) string {
	text := message(err)
	if s.Explain != nil {
		if more := s.Explain(err); more != "" {
			text += "; " + more
		}
	}
	return text
}

// recoverPanic logs a handler's panic and turns it into a 500.
func (s *server) recoverPanic(w *recorder, r *http.Request) {
	p := recover()
	if p == nil {
		return
	}
	if err, ok := p.(error); ok && errors.Is(err, http.ErrAbortHandler) {
		panic(p) // net/http's own way to drop a connection
	}
	s.Log.Error("request panicked", "method", r.Method, "path", input.Clip(r.URL.Path), "err", p, "stack", string(debug.Stack()))
	if w.begun {
		panic(http.ErrAbortHandler)
	}
	writeError(w, http.StatusInternalServerError, "internal error; the daemon's log has the details")
}

// recorder records whether the response has begun. http.ResponseController reaches Flush through Unwrap.
type recorder struct {
	http.ResponseWriter
	begun bool
}

// WriteHeader notes that the answer has begun.
func (w *recorder) WriteHeader(status int) {
	w.begun = true
	w.ResponseWriter.WriteHeader(status)
}

// Write notes that the answer has begun.
func (w *recorder) Write(b []byte) (int, error) {
	w.begun = true
	return w.ResponseWriter.Write(b)
}

// Hijack notes that net/http can no longer respond.
func (w *recorder) Hijack() (net.Conn, *bufio.ReadWriter, error) {
	conn, buf, err := http.NewResponseController(w.ResponseWriter).Hijack()
	if err != nil {
		return nil, nil, err
	}

	w.begun = true
	_ = conn.SetDeadline(time.Time{})
	return conn, buf, nil
}

// Unwrap is for http.ResponseController.
func (w *recorder) Unwrap() http.ResponseWriter { return w.ResponseWriter }

// shutdownGrace is how long calls may take to end once serving stops.
const shutdownGrace = 5 * time.Second

// Serve serves h on l until ctx ends, then closes l and waits for all calls, including hijacked ones. Streams (attach,
// logs, events, wait) end at once; other calls get shutdownGrace.
func Serve(ctx context.Context, log *slog.Logger, l net.Listener, h http.Handler) error {
	if l.Addr().Network() == "tcp" {
		h = refuseSites(h)
	}

	soft, stop := context.WithCancel(ctx)
	defer stop()

	hard, cut := context.WithCancel(context.WithoutCancel(ctx))
	defer cut()

	var calls sync.WaitGroup
	srv := &http.Server{
		Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			calls.Add(1)
			defer calls.Done()
			h.ServeHTTP(w, r)
		}),
		BaseContext: func(net.Listener) context.Context {
			return context.WithValue(context.WithValue(soft, softStop{}, soft), hardStop{}, hard)
		},
		ConnContext:       func(ctx context.Context, c net.Conn) context.Context { return context.WithValue(ctx, connKey{}, c) },
		ReadHeaderTimeout: 30 * time.Second,
		ErrorLog:          slog.NewLogLogger(log.Handler(), slog.LevelDebug),
	}

	failed := make(chan error, 1)
	go func() { failed <- srv.Serve(l) }()
	var err error
	select {
	case err = <-failed:
		err = fmt.Errorf("serve API on %s: %w", l.Addr(), err)
		stop()
	case <-ctx.Done():
		grace, done := context.WithTimeout(hard, shutdownGrace)
		_ = srv.Shutdown(grace) // calls that outlast the grace period are cancelled below
		done()
		<-failed
	}

	cut()
	_ = srv.Close()
	calls.Wait()
	return err
}
