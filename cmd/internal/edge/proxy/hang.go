package proxy

import (
	"bufio"
	"context"
	"errors"
	"io"
	"net/http"
	"net/netip"
	"net/url"
	"os"
	"slices"
	"sync/atomic"
	"time"

	"github.com/minictl/minictl/cmd/internal/api/httpprobe"
	"github.com/minictl/minictl/runtime/wait"
)

// A request that gets no response may be a long poll, or its replica may be frozen. The proxy tells these apart by a request of its
// own. An upstream that ignores that too is silent. It is hung if another replica answers the same request: some sound servers ignore
// all paths but their own.

// hangState is what the proxy knows about an upstream that has left a request unanswered. Any response resets it.
type hangState struct {
	checking  atomic.Bool // checkHang is running
	suspected atomic.Bool // a request has waited in vain
	silent    atomic.Bool
	hungSince atomic.Pointer[time.Time] // nil unless the upstream is hung
}

func (h *hangState) isHung() bool { return h.hungSince.Load() != nil }

// mayBeBusy reports whether the upstream is hung, but for no longer than one slow request explains.
func (h *hangState) mayBeBusy() bool {
	since := h.hungSince.Load()
	return since != nil && time.Since(*since) < hangReportDelay
}

func (h *hangState) reset() {
	if h.suspected.Load() || h.silent.Load() || h.isHung() {
		h.suspected.Store(false)
		h.silent.Store(false)
		h.hungSince.Store(nil)
	}
}

// suspectHang has the exchange's upstream checked, unless that has responded to any request since it got this one, or since the
// last call.
func (x *exchange) suspectHang() {
	u := x.upstream
	if responses := u.responses.Load(); responses != x.responsesBefore {
		x.responsesBefore = responses
		return
	}

	u.hang.suspected.Store(true)
	if u.hang.checking.CompareAndSwap(false, true) {
		go x.proxy.checkHang(u, x.route, x.req.Host)
	}
}

// checkHang probes an upstream for as long as it is suspected, at most once in hangCheckInterval.
func (p *Proxy) checkHang(u *upstream, r *route, host string) {
	defer u.hang.checking.Store(false)

	for u.hang.suspected.Load() {
		next := time.Now().Add(hangCheckInterval)
		p.probeSuspect(u, r, host)
		if !wait.Sleep(u.inTable, time.Until(next)) || u.isRemoved() {
			return
		}
	}
}

// probeSuspect sends one probe. That stays open after hangTimeout, so that the upstream is back in use as soon as it wakes up.
func (p *Proxy) probeSuspect(u *upstream, r *route, host string) {
	began := u.pending.begin() // steers requests away even before the verdict
	defer u.pending.end(began)

	judged := make(chan struct{})
	timer := time.AfterFunc(hangTimeout, func() {
		defer close(judged)
		p.markSilent(u, r, host)
	})
	hasAnswered := u.answers(r.rootRequest(host), hangProbeTimeout)
	if !timer.Stop() {
		<-judged
	} else if !hasAnswered {
		p.markSilent(u, r, host)
	}

	if hasAnswered || !u.hang.suspected.Load() {
		u.hang.reset()
	}
}

// markSilent records that a probe of u is overdue, and finds out whether u is hung.
func (p *Proxy) markSilent(u *upstream, r *route, host string) {
	current := p.table.Load().routes[r.key]
	if current == nil || u.isRemoved() || !u.hang.suspected.Load() || u.hang.isHung() {
		return
	}
	u.hang.silent.Store(true)
	p.startCheck(current)

	anotherAnswers := slices.ContainsFunc(current.upstreams, func(other *upstream) bool {
		return other != u && !other.hang.silent.Load() && other.answers(r.rootRequest(host), hangTimeout)
	})
	if anotherAnswers && u.hang.suspected.Load() && !u.isRemoved() {
		u.hang.hungSince.Store(new(time.Now()))
		p.upstreamLog.Printf("%s: replica %s of %s answers nothing, and gets no requests until it does", r.key, u.addr, r.service.name)
	}
}

// answers reports whether the upstream reacts to a request in any way. A gRPC server does so by closing the connection.
func (u *upstream) answers(request *http.Request, timeout time.Duration) bool {
	err := u.probe(request, timeout)
	return !os.IsTimeout(err) && !errors.Is(err, errNotSent) && !u.isRemoved()
}

// rootRequest returns a request that a sound upstream answers at once. The route's own path may be a long poll.
func (r *route) rootRequest(host string) *http.Request {
	request := &http.Request{
		Method: http.MethodHead,
		URL:    &url.URL{Path: "/"},
		Host:   urlHost(normalizeHost(host)),
		Header: http.Header{"User-Agent": {httpprobe.UserAgent}, "Accept": {"*/*"}},
		Close:  true,
	}
	origin{peer: netip.AddrFrom4([4]byte{127, 0, 0, 1}), secure: !r.Plain}.setForwardedHeaders(request.Header, request)
	return request
}

// probe sends one of the proxy's own requests on a new connection.
func (u *upstream) probe(request *http.Request, timeout time.Duration) error {
	const maxProbeBytes = 1 << 20

	conn, err := u.dial(u.inTable, timeout)
	if err != nil {
		return markNotSent(err)
	}
	defer conn.Close()
	stop := context.AfterFunc(u.inTable, func() { conn.Close() }) // an open connection would delay the replica's stop
	defer stop()

	_ = conn.SetDeadline(time.Now().Add(timeout))
	if err := request.Write(conn); err != nil {
		return err
	}
	response, err := http.ReadResponse(bufio.NewReader(io.LimitReader(conn, maxProbeBytes)), request)
	if err != nil {
		return err
	}
	u.recordKeepAlive(response)
	_, _ = io.Copy(io.Discard, response.Body) // servers log an error if a client leaves early
	return nil
}

// hungAddrs returns the replicas that have been hung for longer than one slow request explains.
func (r *route) hungAddrs() []netip.Addr {
	var addrs []netip.Addr
	for _, u := range r.upstreams {
		if since := u.hang.hungSince.Load(); since != nil && time.Since(*since) >= hangReportDelay {
			addrs = append(addrs, u.addr.Addr())
		}
	}
	return addrs
}
