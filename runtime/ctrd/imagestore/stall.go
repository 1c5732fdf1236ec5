package imagestore

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"sync/atomic"
	"time"
)

// stallTimeout is how long a registry may send nothing in the middle of a response, or take nothing in the middle of a request.
const stallTimeout = time.Minute

// impatient ends a download or an upload that has stalled. Keep-alives do not notice a proxy that holds the connection open.
type impatient struct{ http.RoundTripper }

// RoundTrip implements http.RoundTripper.
func (t impatient) RoundTrip(r *http.Request) (*http.Response, error) {
	ctx, cancel := context.WithCancelCause(r.Context())
	r = r.WithContext(ctx)

	deaf := fmt.Errorf("%s has taken nothing for a minute: %w", r.URL.Host, io.ErrUnexpectedEOF)
	if r.Body != nil && r.Body != http.NoBody {
		timer := time.AfterFunc(stallTimeout, func() { cancel(deaf) })
		timer.Stop()
		upload := &impatientUpload{ReadCloser: r.Body, timer: timer}
		defer upload.answered()
		r.Body = upload
	}

	resp, err := t.RoundTripper.RoundTrip(r)
	if err != nil {
		cancel(nil)
		if errors.Is(context.Cause(ctx), deaf) {
			err = deaf
		}
		return nil, err
	}

	resp.Body = &impatientBody{resp.Body, r.URL.Host, func() { cancel(nil) }}
	return resp, nil
}

// impatientUpload runs its timer while the transport sends what it has read.
type impatientUpload struct {
	io.ReadCloser
	timer *time.Timer
	over  atomic.Bool
}

// Read implements io.Reader.
func (u *impatientUpload) Read(p []byte) (int, error) {
	u.timer.Stop()
	n, err := u.ReadCloser.Read(p)
	if !u.over.Load() {
		u.timer.Reset(stallTimeout)
	}
	return n, err
}

func (u *impatientUpload) answered() {
	u.over.Store(true)
	u.timer.Stop()
}

type impatientBody struct {
	io.ReadCloser
	host   string
	cancel func()
}

// Read implements io.Reader. A stall counts as a broken connection, after which a download is resumed.
func (b *impatientBody) Read(p []byte) (int, error) {
	timer := time.AfterFunc(stallTimeout, b.cancel)
	n, err := b.ReadCloser.Read(p)
	if !timer.Stop() {
		err = fmt.Errorf("%s has sent nothing for a minute: %w", b.host, io.ErrUnexpectedEOF)
	}
	return n, err
}

// Close implements io.Closer.
func (b *impatientBody) Close() error {
	defer b.cancel()
	return b.ReadCloser.Close()
}
