package dnsd

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/miekg/dns"
)

const (
	// exchangeTimeout limits a forwarded query. Stub resolvers give up after 5 s.
	exchangeTimeout = 4 * time.Second
	// hedgeDelay is how long to wait for an upstream before also asking the next.
	hedgeDelay = time.Second
	// demotionPeriod is how long an unresponsive upstream stays at the end of the list.
	demotionPeriod = 10 * time.Second
	// maxUpstreams is how many servers are asked, as in resolv.conf(5).
	maxUpstreams = 3
)

// forwarder sends queries to upstream servers. Each exchange has its own socket and a deadline. The Server limits how
// many run at once.
type forwarder struct {
	log     *slog.Logger
	timeout time.Duration
	hedge   time.Duration

	mu     sync.Mutex
	silent map[netip.AddrPort]time.Time // when each demoted upstream last failed to answer within hedgeDelay
}

func newForwarder(log *slog.Logger) *forwarder {
	return &forwarder{log: log, timeout: exchangeTimeout, hedge: hedgeDelay, silent: map[netip.AddrPort]time.Time{}}
}

// upstreamResult is one upstream's response or error.
type upstreamResult struct {
	from netip.AddrPort
	raw  []byte
	err  error
}

// refused reports whether the response is SERVFAIL or REFUSED, so that another server is worth asking.
func (v upstreamResult) refused() bool {
	return rcode(v.raw) == dns.RcodeServerFailure || rcode(v.raw) == dns.RcodeRefused
}

// exchange returns the first usable upstream response, packed and with the query's ID. It asks the next upstream when
// one refuses, fails or stays silent for hedgeDelay. Once all have been asked, a refusal is returned without waiting
// for the silent ones.
func (f *forwarder) exchange(ctx context.Context, req *dns.Msg, upstreams []netip.AddrPort, dial Dial, overTCP bool) ([]byte, error) {
	ctx, cancel := context.WithTimeout(ctx, f.timeout)
	var wg sync.WaitGroup
	defer wg.Wait()
	defer cancel()

	todo := f.inOrder(upstreams)
	results := make(chan upstreamResult, len(todo))
	pending := map[netip.AddrPort]bool{}
	next := func() {
		if len(todo) > 0 {
			up := todo[0]
			todo, pending[up] = todo[1:], true
			wg.Go(func() {
				raw, err := ask(ctx, req, up, dial, overTCP)
				results <- upstreamResult{up, raw, err}
			})
		}
	}

	var refusal []byte
	var errs []error
	timer := time.NewTimer(f.hedge)
	defer timer.Stop()

	for next(); len(pending) > 0; {
		select {
		case <-timer.C:
			f.demote(pending)
			next()
		case v := <-results:
			delete(pending, v.from)
			if v.err == nil && !v.refused() {
				f.promote(v.from)
				return v.raw, nil
			}
			if v.err == nil {
				refusal = v.raw
				if len(todo) == 0 {
					return refusal, nil
				}
			}
			errs = append(errs, v.err)
			next()
		}
		timer.Reset(f.hedge)
	}

	if refusal != nil {
		return refusal, nil
	}
	return nil, errors.Join(errs...)
}

// inOrder returns the first maxUpstreams distinct upstreams, with the demoted ones last.
func (f *forwarder) inOrder(upstreams []netip.AddrPort) []netip.AddrPort {
	f.mu.Lock()
	defer f.mu.Unlock()
	var good, bad []netip.AddrPort
	for _, up := range upstreams {
		switch {
		case slices.Contains(good, up) || slices.Contains(bad, up) || len(good)+len(bad) == maxUpstreams:
		case time.Since(f.silent[up]) < demotionPeriod:
			bad = append(bad, up)
		default:
			good = append(good, up)
		}
	}
	return append(good, bad...)
}

func (f *forwarder) demote(silent map[netip.AddrPort]bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for up := range silent {
		f.silent[up] = time.Now()
	}
}

func (f *forwarder) promote(up netip.AddrPort) {
	f.mu.Lock()
	defer f.mu.Unlock()
	delete(f.silent, up)
}

// ask sends a query to one server, over the protocol that the container used. A truncated response is passed on, and
// the container retries over TCP.
func ask(ctx context.Context, req *dns.Msg, up netip.AddrPort, dial Dial, overTCP bool) ([]byte, error) {
	network := "udp"
	if overTCP {
		network = "tcp"
	}

	// Use a fresh ID and source port. A container that knew both could forge the response.
	out := req.Copy()
	out.Id = dns.Id()
	if opt := out.IsEdns0(); opt != nil && opt.UDPSize() > maxUDP {
		opt.SetUDPSize(maxUDP) // bounds the buffer held per query
	}

	packed, err := out.Pack()
	if err != nil {
		return nil, fmt.Errorf("forward query: %w", err)
	}

	if dial == nil {
		dial = new(net.Dialer).DialContext
	}

	nc, err := dial(ctx, network, up.String())
	if err != nil {
		return nil, fmt.Errorf("ask %s: %w", up, err)
	}
	defer nc.Close()

	// On cancellation, unblock I/O with a deadline in the past.
	defer context.AfterFunc(ctx, func() { _ = nc.SetDeadline(time.Unix(1, 0)) })()

	conn := &dns.Conn{Conn: nc, UDPSize: maxUDP}
	if _, err := conn.Write(packed); err != nil {
		return nil, fmt.Errorf("ask %s: %w", up, err)
	}

	for {
		raw, err := conn.ReadMsgHeader(nil)
		if err != nil && ctx.Err() == nil && errors.Is(err, dns.ErrShortRead) {
			continue // shorter than a DNS header; the real response may still come
		}
		if err != nil {
			return nil, fmt.Errorf("ask %s: %w", up, err)
		}
		if answers(raw, out) {
			binary.BigEndian.PutUint16(raw, req.Id)
			return raw, nil
		}
	}
}

// answers reports whether raw is a response to query, as opposed to a stray or forged packet.
func answers(raw []byte, query *dns.Msg) bool {
	if len(raw) < headerLen || binary.BigEndian.Uint16(raw) != query.Id || raw[highFlagsAt]&flagResponse == 0 {
		return false
	}

	if binary.BigEndian.Uint16(raw[questionCountAt:]) == 0 {
		// Servers that refuse may leave the question out.
		return rcode(raw) != dns.RcodeSuccess
	}

	name, off, err := dns.UnpackDomainName(raw, headerLen)
	if err != nil || off+typeClassLen > len(raw) {
		return false
	}

	q := query.Question[0]
	return strings.EqualFold(name, q.Name) && binary.BigEndian.Uint16(raw[off:]) == q.Qtype &&
		binary.BigEndian.Uint16(raw[off+2:]) == q.Qclass
}
