package router

import (
	"context"
	"net/http"
)

// The keys under which a request's context holds the two contexts of WithShutdown.
type (
	shutdownKey struct{}
	graceKey    struct{}
)

// WithShutdown returns the base context of a server's requests. untilShutdown must end when the server begins to shut
// down, and untilGraceEnds when the grace period that follows is over.
func WithShutdown(untilShutdown, untilGraceEnds context.Context) context.Context {
	ctx := context.WithValue(untilShutdown, shutdownKey{}, untilShutdown)
	return context.WithValue(ctx, graceKey{}, untilGraceEnds)
}

// DetachedContext returns the context for operations that change state. The context outlives the client, so that a
// disconnect leaves nothing half done, and ends after the server's shutdown grace period.
func (r *Request) DetachedContext() (context.Context, context.CancelFunc) {
	return r.serverBoundContext(graceKey{})
}

// HijackContext returns the context for a hijacked connection. The context ends only when the server shuts down: net/http
// would mistake a client's early half-close for a disconnect.
func (r *Request) HijackContext() (context.Context, context.CancelFunc) {
	return r.serverBoundContext(shutdownKey{})
}

// serverBoundContext returns a context that ends with the server's context under key, and not with the request.
func (r *Request) serverBoundContext(key any) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancel(context.WithoutCancel(r.Context()))
	serverCtx, ok := r.Context().Value(key).(context.Context)
	if !ok {
		return ctx, cancel
	}

	stop := context.AfterFunc(serverCtx, cancel)
	return ctx, func() {
		stop()
		cancel()
	}
}

// RunDetached runs op in a detached context and responds with status and no body.
func (r *Request) RunDetached(w http.ResponseWriter, status int, op func(ctx context.Context) error) error {
	ctx, cancel := r.DetachedContext()
	defer cancel()
	if err := op(ctx); err != nil {
		return err
	}
	w.WriteHeader(status)
	return nil
}
