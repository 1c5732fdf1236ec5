package imagestore

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"time"
)

// stallTimeout is how long a registry may send nothing in the middle of a response.
const stallTimeout = time.Minute

// impatient ends a download that has stalled. Keep-alives do not notice a proxy that holds the connection open.
type impatient struct{ http.RoundTripper }

// RoundTrip implements http.RoundTripper.
func (t impatient) RoundTrip(r *http.Request) (*http.Response, error) {
	ctx, cancel := context.WithCancel(r.Context())
	resp, err := t.RoundTripper.RoundTrip(r.WithContext(ctx))
	if err != nil {
		cancel()
		return nil, err
	}

	resp.Body = &impatientBody{resp.Body, r.URL.Host, cancel}
	return resp, nil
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
