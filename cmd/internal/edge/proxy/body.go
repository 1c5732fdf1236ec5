package proxy

import (
	"bytes"
	"errors"
	"io"
	"net/http"
	"sync"
	"time"
)

// requestBody is a request's. A short one is held, so that it can be sent again and a slow client occupies no replica. Any other is read by
// the goroutine that sends it, which may outlast the exchange.
type requestBody struct {
	exchange *exchange
	buffered []byte
	trailer  http.Header // of the request for the replica

	mu      sync.Mutex
	reading sync.WaitGroup
	started bool
	stopped bool
	err     error // of the last read
}

var errStopped = errors.New("the request has ended")

// bufferIfSmall reads a short body.
func (b *requestBody) bufferIfSmall() error {
	size := b.exchange.req.ContentLength
	if size <= 0 || size > maxBufferedBody {
		return nil
	}

	held := bytes.NewBuffer(make([]byte, 0, size+bytes.MinRead))
	_, err := held.ReadFrom(b)
	b.buffered = held.Bytes()
	return err
}

func (b *requestBody) isStreamed() bool {
	return b.exchange.req.ContentLength != 0 && b.buffered == nil
}

// open returns the body for an attempt.
func (b *requestBody) open() io.ReadCloser {
	switch {
	case b.buffered != nil:
		return io.NopCloser(bytes.NewReader(b.buffered))
	case b.isStreamed():
		return io.NopCloser(b)
	}
	return nil
}

// isReplayable reports whether open would return all of it.
func (b *requestBody) isReplayable() bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	return !b.isStreamed() || !b.started
}

func (b *requestBody) hasUnreadData() bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.exchange.req.ContentLength != 0 && !errors.Is(b.err, io.EOF)
}

// readError returns why the client has not delivered it.
func (b *requestBody) readError() error {
	b.mu.Lock()
	defer b.mu.Unlock()

	if errors.Is(b.err, io.EOF) {
		return nil
	}
	return b.err
}

func (b *requestBody) Read(p []byte) (n int, err error) {
	b.mu.Lock()
	defer b.mu.Unlock()

	switch {
	case b.stopped:
		return 0, errStopped
	case b.err != nil:
		return 0, b.err
	}

	// A stream of gRPC may be silent for as long as it likes.
	timed := !isGRPC(b.exchange.req)
	if timed {
		b.setDeadline(time.Now().Add(stallTimeout))
		b.exchange.conn.markWaiting()
		defer b.exchange.conn.markActive()
	}

	b.started = true
	b.reading.Add(1)
	b.mu.Unlock()
	n, err = b.exchange.req.Body.Read(p)
	b.reading.Done()
	b.mu.Lock()

	b.err = err
	if b.stopped {
		return n, errStopped
	}
	if timed && b.exchange.req.ProtoMajor == 2 { // whose deadline also passes between reads; HTTP/1 lifts its own at the end of the body
		b.setDeadline(time.Time{})
	}
	if errors.Is(err, io.EOF) {
		for key := range b.trailer {
			b.trailer[key] = b.exchange.req.Trailer[key]
		}
	}
	return n, err
}

// stop ends the reading.
func (b *requestBody) stop() {
	b.mu.Lock()
	left := !b.stopped && b.exchange.req.ContentLength != 0 && !errors.Is(b.err, io.EOF)
	b.stopped = true
	b.mu.Unlock()

	// HTTP/2 resets the stream. HTTP/1 reads on for a while, so that closing does not destroy the answer.
	if left && b.exchange.req.ProtoMajor == 1 {
		b.setDeadline(time.Unix(1, 0))
		b.reading.Wait()
		b.setDeadline(time.Now().Add(lingerTimeout))
	}
}

func (b *requestBody) setDeadline(t time.Time) {
	_ = http.NewResponseController(b.exchange.w).SetReadDeadline(t)
}
