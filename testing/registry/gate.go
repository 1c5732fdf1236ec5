package registry

import (
	"context"
	"io"
	"math"
	"net/http"
	"net/http/httputil"
	"net/url"
	"slices"
	"strings"
	"sync"
)

// Gate is a reverse proxy for a registry that records requests and injects faults.
type Gate struct {
	proxy *httputil.ReverseProxy

	mu      sync.Mutex
	asked   []Request
	cut     map[string]int64         // by digest: bytes of its blob that pass
	held    map[string]chan struct{} // by digest: closed when its answer may pass
	stalled map[string]stall         // by digest
	hung    chan struct{}            // closed when requests may pass again; nil before Hang
	waiting int                      // requests that Hang or Stall holds
	no      []refusal
	now     int // blob downloads in flight
	most    int
	changed chan struct{} // closed and replaced on every request and finished download
}

// Request is a request recorded by a Gate.
type Request struct {
	Method, Path, Range string
}

// Gate returns a new Gate for r. The caller serves it on a listener of its choice.
func (r *Registry) Gate() *Gate {
	g := &Gate{
		proxy:   httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "http", Host: r.Addr}),
		cut:     map[string]int64{},
		held:    map[string]chan struct{}{},
		stalled: map[string]stall{},
		changed: make(chan struct{}),
	}
	if d := r.opts.Dial; d != nil {
		g.proxy.Transport = &http.Transport{DialContext: d}
	}
	return g
}

// Cut aborts each later download of a blob after the given number of bytes. A negative number undoes it.
func (g *Gate) Cut(digest string, bytes int64) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if bytes < 0 {
		delete(g.cut, digest)
		return
	}
	g.cut[digest] = bytes
}

// refusal is an injected error response.
type refusal struct {
	fits   func(*http.Request) bool
	times  int
	status int // 0: none, the connection breaks
	body   string
}

// Refuse answers the next matching requests with status, after reading their bodies. Status 0 aborts the connection.
func (g *Gate) Refuse(times, status int, body string, fits func(*http.Request) bool) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.no = append(g.no, refusal{fits, times, status, body})
}

// refuses applies a matching refusal and reports whether there was one.
func (g *Gate) refuses(w http.ResponseWriter, req *http.Request) bool {
	g.mu.Lock()
	i := slices.IndexFunc(g.no, func(r refusal) bool { return r.times > 0 && r.fits(req) })
	if i < 0 {
		g.mu.Unlock()
		return false
	}
	g.no[i].times--
	no := g.no[i]
	g.mu.Unlock()

	_, _ = io.Copy(io.Discard, req.Body)
	if no.status == 0 {
		panic(http.ErrAbortHandler)
	}
	w.Header().Set("Content-Type", "application/json")
	w.WriteHeader(no.status)
	_, _ = io.WriteString(w, no.body)
	return true
}

// Hold blocks downloads of these blobs until release is called.
func (g *Gate) Hold(digests ...string) (release func()) {
	held := make(chan struct{})
	g.mu.Lock()
	defer g.mu.Unlock()
	for _, d := range digests {
		g.held[d] = held
	}
	return sync.OnceFunc(func() { close(held) })
}

// UnderWay returns the current and peak number of concurrent blob downloads.
func (g *Gate) UnderWay() (now, most int) {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.now, g.most
}

// Await waits until met returns true, checking after every request.
func (g *Gate) Await(ctx context.Context, met func() bool) error {
	for {
		g.mu.Lock()
		changed := g.changed
		g.mu.Unlock()
		if met() {
			return nil
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
}

// broadcast wakes the callers of Await. g.mu must be held.
func (g *Gate) broadcast() {
	close(g.changed)
	g.changed = make(chan struct{})
}

// Asked returns all requests for a blob or manifest, oldest first.
func (g *Gate) Asked(digest string) []Request {
	g.mu.Lock()
	defer g.mu.Unlock()
	var out []Request
	for _, r := range g.asked {
		if strings.HasSuffix(r.Path, "/"+digest) {
			out = append(out, r)
		}
	}
	return out
}

// ServeHTTP implements http.Handler.
func (g *Gate) ServeHTTP(w http.ResponseWriter, req *http.Request) {
	if !g.wait(req, g.hanging()) {
		return
	}

	_, digest, blob := strings.Cut(req.URL.Path, "/blobs/")
	blob = blob && req.Method == http.MethodGet

	g.mu.Lock()
	g.asked = append(g.asked, Request{req.Method, req.URL.Path, req.Header.Get("Range")})
	limit, cut := g.cut[digest]
	held, stall := g.held[digest], g.stalled[digest]

	if blob {
		g.now++
		g.most = max(g.most, g.now)
	}

	g.broadcast()
	g.mu.Unlock()

	if !blob && g.refuses(w, req) {
		return
	}
	if !blob {
		g.proxy.ServeHTTP(w, req)
		return
	}
	defer func() {
		g.mu.Lock()
		g.now--
		g.broadcast()
		g.mu.Unlock()
	}()

	if held != nil {
		select {
		case <-held:
		case <-req.Context().Done():
			return
		}
	}

	if cut {
		if limit == 0 {
			panic(http.ErrAbortHandler)
		}
		w = &short{ResponseWriter: w, left: limit, then: func() bool { return false }}
	}
	if stall.over != nil {
		w = &short{ResponseWriter: w, left: stall.after, then: func() bool { return g.wait(req, stall.over) }}
	}
	g.proxy.ServeHTTP(w, req)
}

// short interrupts an answer after some bytes.
type short struct {
	http.ResponseWriter
	left int64
	then func() bool // reports whether the rest follows; otherwise the connection breaks
}

// Write implements io.Writer.
func (s *short) Write(b []byte) (int, error) {
	if int64(len(b)) < s.left {
		s.left -= int64(len(b))
		return s.ResponseWriter.Write(b)
	}

	first, _ := s.ResponseWriter.Write(b[:s.left])
	_ = http.NewResponseController(s.ResponseWriter).Flush()
	if !s.then() {
		panic(http.ErrAbortHandler)
	}

	s.left = math.MaxInt64
	rest, err := s.ResponseWriter.Write(b[first:])
	return first + rest, err
}
