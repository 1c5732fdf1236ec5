package server

import (
	"cmp"
	"context"
	"errors"
	"io"
	"math"
	"mime"
	"net/http"
	"net/url"
	"strconv"
	"strings"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/apierror"
	"github.com/minictl/minictl/cmd/internal/api/compat"
	"github.com/minictl/minictl/cmd/internal/api/input"
)

// call is a request with its parsed path, API version and query.
type call struct {
	*http.Request
	name    string // the value of the pattern's wildcard
	version compat.Version
	query   url.Values
}

// text returns a query parameter, or "" if it is absent.
func (c *call) text(key string) string { return c.query.Get(key) }

// flag parses a boolean parameter as docker does: absent, 0, no, false and none are false, anything else is true.
func (c *call) flag(key string) bool {
	switch strings.ToLower(strings.TrimSpace(c.query.Get(key))) {
	case "", "0", "no", "false", "none":
		return false
	default:
		return true
	}
}

// number parses an integer parameter. It returns nil if the parameter is absent.
func (c *call) number(key string) (*int, error) {
	s := c.query.Get(key)
	if s == "" {
		return nil, nil
	}
	n, err := strconv.Atoi(s)
	if err != nil {
		return nil, apierror.Invalid("invalid value %s for %q: must be a whole number", input.Quote(s), key)
	}
	return &n, nil
}

// size parses a terminal dimension, in characters.
func (c *call) size(key, what string) (uint32, error) {
	n, err := strconv.ParseInt(c.text(key), 10, 64)
	if err != nil || n < 0 || n > math.MaxUint32 {
		return 0, apierror.Invalid("invalid resize %s %s: %v", what, input.Quote(c.text(key)), cmp.Or(errors.Unwrap(err), strconv.ErrRange))
	}
	return uint32(n), nil
}

// filters reads the filters parameter.
func (c *call) filters() (api.Filters, error) { return input.Filters(c.query.Get("filters")) }

// since reports whether the client uses API 1.minor or newer.
func (c *call) since(minor int) bool { return c.version.Since(minor) }

// detached returns the context for operations that change state. It outlives the client, so that a disconnect leaves
// nothing half done, and ends after the server's shutdown grace period.
func (c *call) detached() (context.Context, context.CancelFunc) { return c.without(hardStop{}) }

// streaming returns the context for a hijacked connection. It ends only with the server: net/http would mistake a
// client's early half-close for a disconnect.
func (c *call) streaming() (context.Context, context.CancelFunc) { return c.without(softStop{}) }

// without returns a context that is cancelled by the Serve context stored under key, and not by the request.
func (c *call) without(key any) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancel(context.WithoutCancel(c.Context()))
	life, ok := c.Context().Value(key).(context.Context)
	if !ok {
		return ctx, cancel
	}
	stop := context.AfterFunc(life, cancel)
	return ctx, func() { stop(); cancel() }
}

// do runs op in a detached context and responds with status and no body.
func (c *call) do(w http.ResponseWriter, status int, op func(ctx context.Context) error) error {
	ctx, cancel := c.detached()
	defer cancel()
	if err := op(ctx); err != nil {
		return err
	}
	w.WriteHeader(status)
	return nil
}

// softStop and hardStop are the keys of Serve's two contexts. The first ends when shutdown begins, the second after the
// grace period.
type (
	softStop struct{}
	hardStop struct{}
)

// body decodes a JSON body into v. An absent body leaves v alone, as docker does.
func (c *call) body(w http.ResponseWriter, v any) error {
	if err := c.checkJSON(); err != nil {
		return err
	}
	if c.Body == nil || c.Body == http.NoBody || c.ContentLength == 0 {
		return nil
	}
	return input.Decode(http.MaxBytesReader(w, c.Body, input.MaxJSON), v)
}

// checkJSON requires the JSON content type. A browser can be tricked into posting a form to a loopback port, but not
// into sending this type.
func (c *call) checkJSON() error {
	ct := c.Header.Get("Content-Type")
	if ct == "" && (c.Body == nil || c.Body == http.NoBody || c.ContentLength == 0) {
		return nil
	}
	kind, _, err := mime.ParseMediaType(ct)
	if err != nil {
		return apierror.Invalid("malformed Content-Type header (%s): %v", input.Clip(ct), err)
	}
	if kind != "application/json" {
		return apierror.Invalid("unsupported Content-Type header (%s): must be 'application/json'", input.Clip(ct))
	}
	return nil
}

// dropBody discards the JSON body that some clients send with attach, so that it does not reach stdin. A chunked body
// is left alone, because it may last as long as the connection.
func (c *call) dropBody() {
	if c.ContentLength > 0 {
		_, _ = io.Copy(io.Discard, io.LimitReader(c.Body, input.MaxJSON))
	}
}
