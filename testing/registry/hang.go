package registry

import (
	"net/http"
	"sync"
)

// stall is a silence in the middle of a blob.
type stall struct {
	after int64
	over  chan struct{}
}

// Hang accepts all later requests and answers none until release is called.
func (g *Gate) Hang() (release func()) {
	hung := make(chan struct{})
	g.mu.Lock()
	defer g.mu.Unlock()
	g.hung = hung
	return sync.OnceFunc(func() { close(hung) })
}

// Stall makes downloads of a blob go silent after the given number of bytes, until release is called.
func (g *Gate) Stall(digest string, bytes int64) (release func()) {
	over := make(chan struct{})
	g.mu.Lock()
	defer g.mu.Unlock()
	g.stalled[digest] = stall{bytes, over}
	return sync.OnceFunc(func() { close(over) })
}

// Waiting returns the number of requests that Hang and Stall hold now.
func (g *Gate) Waiting() int {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.waiting
}

func (g *Gate) hanging() chan struct{} {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.hung
}

// wait holds a request until over, which may be nil, is closed. It reports whether the client is still there.
func (g *Gate) wait(req *http.Request, over chan struct{}) bool {
	if over == nil {
		return true
	}

	count := func(n int) {
		g.mu.Lock()
		defer g.mu.Unlock()
		g.waiting += n
		g.broadcast()
	}
	count(1)
	defer count(-1)

	select {
	case <-over:
		return true
	case <-req.Context().Done():
		return false
	}
}
