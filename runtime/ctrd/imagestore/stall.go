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

// stallTimeoutTransport cancels a download or an upload that has stalled. Keep-alives do not notice a proxy that holds
// the connection open.
type stallTimeoutTransport struct{ http.RoundTripper }

// RoundTrip implements http.RoundTripper.
func (t stallTimeoutTransport) RoundTrip(r *http.Request) (*http.Response, error) {
	ctx, cancel := context.WithCancelCause(r.Context())
	r = r.WithContext(ctx)

	errUploadStalled := fmt.Errorf("%s has taken nothing for a minute: %w", r.URL.Host, io.ErrUnexpectedEOF)
	if r.Body != nil && r.Body != http.NoBody {
		timer := time.AfterFunc(stallTimeout, func() { cancel(errUploadStalled) })
		timer.Stop()
		// The timer stays stopped until the body is first read, so the time to connect does not count.
		upload := &stallTimeoutUpload{ReadCloser: r.Body, timer: timer}
		defer upload.answered()
		r.Body = upload
	}

	resp, err := t.RoundTripper.RoundTrip(r)
	if err != nil {
		cancel(nil)
		if errors.Is(context.Cause(ctx), errUploadStalled) {
			err = errUploadStalled
		}
		return nil, err
	}

	resp.Body = &stallTimeoutBody{resp.Body, r.URL.Host, func() { cancel(nil) }}
	return resp, nil
}

// stallTimeoutUpload is a request body. Its timer runs between reads, while the transport sends the data.
type stallTimeoutUpload struct {
	io.ReadCloser
	timer *time.Timer
	over  atomic.Bool
}

// Read implements io.Reader.
func (u *stallTimeoutUpload) Read(p []byte) (int, error) {
	u.timer.Stop()
	n, err := u.ReadCloser.Read(p)
	if !u.over.Load() {
		u.timer.Reset(stallTimeout)
	}
	return n, err
}

// answered stops the timer for good when RoundTrip returns. The transport may still read the body afterwards.
func (u *stallTimeoutUpload) answered() {
	u.over.Store(true)
	u.timer.Stop()
}

// stallTimeoutBody is a response body that cancels its request if one read takes longer than stallTimeout.
type stallTimeoutBody struct {
	io.ReadCloser
	host   string
	cancel func()
}

// Read implements io.Reader. A stall counts as a broken connection, after which a download is resumed.
func (b *stallTimeoutBody) Read(p []byte) (int, error) {
	timer := time.AfterFunc(stallTimeout, b.cancel)
	n, err := b.ReadCloser.Read(p)
	if !timer.Stop() {
		err = fmt.Errorf("%s has sent nothing for a minute: %w", b.host, io.ErrUnexpectedEOF)
	}
	return n, err
}

// Close implements io.Closer.
func (b *stallTimeoutBody) Close() error {
	defer b.cancel()
	return b.ReadCloser.Close()
}
