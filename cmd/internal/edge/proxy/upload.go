package proxy

import (
	"errors"
	"io"
	"net/http"
	"slices"
	"sync/atomic"
	"time"

	"github.com/minictl/minictl/cmd/internal/edge/spool"
)

// A server with a fixed number of workers loses one for as long as a request's body takes to arrive. So the proxy collects the body
// first. But some clients need a response before their body ends: in a full-duplex call, or to learn early that an upload is refused.
// Such a request is sent on early, if it gets one of its service's maxEarlyUploads slots. The response frees the slot, so that any
// number of these requests can be open, while slow clients occupy only a few workers.

// upload is a request body of which the start, or all, goes through the spool.
type upload struct {
	client *requestBody
	pipe   *spool.Pipe

	received  atomic.Int64  // the bytes that collect has read
	collected chan struct{} // closed when collect has ended
	sending   atomic.Bool   // the request is being sent, so collect can end
	drained   bool          // Read has emptied the pipe

	slots   chan struct{} // the service's
	hasSlot atomic.Bool
}

// shouldSpoolUpload reports whether the request has a body that spoolUpload is to collect.
func (x *exchange) shouldSpoolUpload() bool {
	if !x.body.isStreamed() || x.route.Stream || isGRPC(x.req) {
		return false
	}
	// A client should not have to finish its upload to learn that the service is down.
	return len(x.route.upstreams) > 0 || x.table.Services[x.route.Service].UpstreamPending
}

// spoolUpload collects the request's body, and returns when the request is to be sent: the body is complete, the spool is full, or
// the request has a slot for being sent early. The caller must then call x.body.upload.releaseSlot.
func (x *exchange) spoolUpload(out *http.Request) error {
	up := &upload{client: &x.body, pipe: x.proxy.spool.NewPipe(), collected: make(chan struct{}), slots: x.route.service.earlyUploads}
	x.body.upload = up
	go up.collect()
	defer up.sending.Store(true)

	ticker := time.NewTicker(uploadPause)
	defer ticker.Stop()

	hasPaused := false
	for {
		var slots chan<- struct{} // stays nil, and so blocks, unless the request may be sent early
		if (hasPaused || mayNeedEarlyResponse(x.req)) && x.hasConcurrentUpstream() {
			slots = up.slots
		}

		receivedBefore := up.received.Load()
		select {
		case <-up.collected:
			if size := up.received.Load(); size > 0 && len(out.Trailer) == 0 {
				// Many WSGI and CGI applications see no body unless it has a length.
				out.ContentLength = size
				out.TransferEncoding = nil
			}
			return x.body.readError()
		case <-up.pipe.Full():
			return nil
		case slots <- struct{}{}:
			up.hasSlot.Store(true)
			return nil
		case <-ticker.C:
			hasPaused = up.received.Load() == receivedBefore
		}
	}
}

// mayNeedEarlyResponse reports whether a request's body may be endless, is too large for the spool, or is offered for approval.
func mayNeedEarlyResponse(r *http.Request) bool {
	return r.ContentLength < 0 || r.ContentLength > spool.MaxPipeBytes || r.Header["Expect"] != nil
}

// hasConcurrentUpstream reports whether the route's application can serve other requests beside a slow one. The sign is that it keeps
// connections open, which a server that handles one connection at a time, such as gunicorn by default, cannot afford.
func (x *exchange) hasConcurrentUpstream() bool {
	r := x.proxy.table.Load().routes[x.route.key]
	if r == nil || len(r.upstreams) == 0 {
		return false
	}

	keepsAlive := func(u *upstream) bool { return u.keepsAlive.Load() }
	if !slices.ContainsFunc(r.upstreams, keepsAlive) {
		// The replicas may be new, or may have had a reason to close each connection so far.
		u, _ := r.selectUpstream(preference{}, nil)
		u.keepAliveProbe.Do(func() {
			request := r.rootRequest(x.req.Host)
			request.Close = false
			_ = u.probe(request, hangTimeout) // sets keepsAlive
		})
	}
	return slices.ContainsFunc(r.upstreams, keepsAlive)
}

// collect copies the body to the pipe, until the body ends or the request is being sent.
func (up *upload) collect() {
	defer close(up.collected)
	defer up.pipe.CloseWrite(io.EOF) // Read goes on with the client, which repeats its last error

	buf := make([]byte, maxBufferedBody)
	for !up.sending.Load() {
		n, readErr := up.client.Read(buf)
		up.received.Add(int64(n))
		_, writeErr := up.pipe.Write(buf[:n])
		if readErr != nil || writeErr != nil {
			return
		}
	}
}

// Read returns the collected part of the body, and then the rest directly from the client.
func (up *upload) Read(p []byte) (int, error) {
	if !up.drained {
		n, err := up.pipe.Read(p)
		if !errors.Is(err, io.EOF) {
			return n, err
		}
		up.drained = true
		up.pipe.Close()
	}

	n, err := up.client.Read(p)
	if err != nil {
		up.releaseSlot()
	}
	return n, err
}

// releaseSlot is called when the upstream no longer waits for the client: the body has ended, or the response has begun.
func (up *upload) releaseSlot() {
	if up.hasSlot.Swap(false) {
		<-up.slots
	}
}
