// Package proxy is the reverse proxy that faces the internet. It terminates TLS, finds each request's route, and
// forwards the request to an upstream: one port of a service's replica. The proxy is a process of its own, which the
// daemon configures through package wire.
//
// A request passes through these files:
//
//	connlimiter.go  tracks client connections, and evicts some under overload
//	serve.go        finds the route in the table, and redirects, rejects or forwards the request
//	rewrite.go      prepares the upstream request for httputil.ReverseProxy
//	upload.go       collects a slow request body; download.go reads ahead of a slow client
//	balance.go      selects an upstream; retry.go says when to try another, and hang.go finds frozen ones
//	http1.go        sends the request; grpc.go does so for gRPC
//	exchange.go     writes the response to the client
//	outcome.go      counts the request as served or failed; check.go sends the routes' checks
//
// The limits and timeouts are in limits.go. health.go and proxyprotocol.go are for load balancers in front of the proxy.
package proxy

import (
	"context"
	"crypto/tls"
	"errors"
	"io"
	"log"
	"net"
	"net/http"
	"net/netip"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/minictl/minictl/cmd/internal/edge/basicauth"
	"github.com/minictl/minictl/cmd/internal/edge/spool"
	"github.com/minictl/minictl/cmd/internal/edge/wire"
)

// Proxy serves a routing table on the listeners that it is given. It implements wire.Proxy.
type Proxy struct {
	table       atomic.Pointer[table]
	limiter     *connLimiter
	server      *http.Server
	http2Server *http.Server // has no listener: see initServers
	tlsConfig   *tls.Config
	dial        dialFunc
	passwords   *basicauth.Checker

	spool     spool.Pool
	downloads sync.Pool // of *download

	accessWriter *asyncWriter
	errorWriter  *asyncWriter
	upstreamLog  *log.Logger // writes to errorWriter, with a rate limit separate from that of client errors

	checkers checkers
	draining atomic.Bool // the health check fails, because the host is about to stop serving

	retiring  atomic.Bool     // a graceful shutdown has begun
	accepting sync.WaitGroup  // the accept loops
	done      context.Context // canceled when the graceful shutdown is over
	markDone  context.CancelFunc

	mu            sync.Mutex     // guards the listeners, and serializes table updates
	plain, secure []net.Listener // for HTTP and HTTPS
}

// dialFunc connects to an upstream.
type dialFunc func(context.Context, netip.AddrPort) (net.Conn, error)

// New returns a proxy without routes or listeners.
func New(accessLog, errorLog io.Writer) *Proxy {
	p := &Proxy{
		limiter:      newConnLimiter(),
		dial:         dialTCP,
		passwords:    basicauth.NewChecker(),
		accessWriter: newAsyncWriter(accessLog),
		errorWriter:  newAsyncWriter(errorLog),
	}
	p.done, p.markDone = context.WithCancel(context.Background())
	p.upstreamLog = newRateLimitedLogger(p.errorWriter)
	p.table.Store(&table{replaced: make(chan struct{})})
	p.tlsConfig = &tls.Config{
		NextProtos: []string{"h2", "http/1.1"},
		// For TLS 1.2, allow only suites with forward secrecy and without CBC.
		CipherSuites: []uint16{
			tls.TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256, tls.TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256,
			tls.TLS_ECDHE_ECDSA_WITH_AES_256_GCM_SHA384, tls.TLS_ECDHE_RSA_WITH_AES_256_GCM_SHA384,
			tls.TLS_ECDHE_ECDSA_WITH_CHACHA20_POLY1305_SHA256, tls.TLS_ECDHE_RSA_WITH_CHACHA20_POLY1305_SHA256,
		},
		GetCertificate: func(hello *tls.ClientHelloInfo) (*tls.Certificate, error) {
			return p.table.Load().certificateForHello(hello), nil
		},
	}
	p.initServers()
	return p
}

// initServers creates p.server, which serves all connections, and p.http2Server, which only supplies the HTTP/2
// implementation for p.server.
//
// The split lets a retiring proxy send GOAWAY to its HTTP/2 clients by shutting down p.http2Server alone. Shutting down
// p.server would also close idle HTTP/1 connections, and lose any request that a client has just sent on one.
func (p *Proxy) initServers() {
	protocols := &http.Protocols{}
	protocols.SetHTTP1(true)
	protocols.SetHTTP2(true)
	protocols.SetUnencryptedHTTP2(true)

	p.http2Server = &http.Server{Protocols: protocols, IdleTimeout: idleTimeout}
	_ = p.http2Server.Serve(closedListener{}) // fills in TLSNextProto, and returns at once

	p.server = &http.Server{
		Handler:                      http.HandlerFunc(p.handle),
		DisableGeneralOptionsHandler: true,
		Protocols:                    protocols,
		TLSNextProto:                 p.http2Server.TLSNextProto,
		ConnContext:                  connContext,
		ErrorLog:                     newRateLimitedLogger(p.errorWriter),
		MaxHeaderBytes:               maxHeaderBytes,
		ReadHeaderTimeout:            headerTimeout,
		IdleTimeout:                  idleTimeout,
		HTTP2: &http.HTTP2Config{
			MaxConcurrentStreams:          maxStreams,
			MaxReadFrameSize:              maxFrameBytes,
			MaxReceiveBufferPerConnection: maxUnreadBytes,
			// If one stream's upstream stops reading, half of the buffer remains for the other streams.
			MaxReceiveBufferPerStream: maxUnreadBytes / 2,
		},
	}
}

// handle answers health checks, under any name, and routes all other requests.
func (p *Proxy) handle(w http.ResponseWriter, r *http.Request) {
	if r.URL.Path == wire.HealthPath {
		p.serveHealth(w, r)
		return
	}
	p.serveHTTP(w, r)
}

type closedListener struct{}

func (closedListener) Accept() (net.Conn, error) { return nil, net.ErrClosed }
func (closedListener) Close() error              { return nil }
func (closedListener) Addr() net.Addr            { return nil }

// Set replaces the routing table. Once Set returns, no new request goes to an upstream that config lacks.
func (p *Proxy) Set(config wire.Table) {
	p.mu.Lock()
	defer p.mu.Unlock()

	old := p.table.Load()
	next := newTable(config, old, p.dial, p.upstreamLog)
	p.table.Store(next)
	for key, u := range old.upstreams {
		if next.upstreams[key] == nil {
			u.remove()
		}
	}
	close(old.replaced) // wakes the requests that wait for an upstream
}

// SetSpool takes over the file in which the bodies of slow clients are buffered.
func (p *Proxy) SetSpool(f *os.File) { p.spool.SetFile(f) }

// Counts returns the metrics of the current routes.
func (p *Proxy) Counts() []wire.Counts {
	var all []wire.Counts
	for key, r := range p.table.Load().routes {
		counts := r.counts.read(key, r.service.name)
		counts.Hung = r.hungAddrs()
		all = append(all, counts)
	}
	return all
}

// Listen replaces the proxy's listeners with duplicates of these files.
func (p *Proxy) Listen(plain, secure []*os.File) error {
	var all []net.Listener
	for _, f := range slices.Concat(plain, secure) {
		l, err := net.FileListener(f)
		if err != nil {
			closeAll(all)
			return err
		}
		limitUnsent(l)
		all = append(all, l)
	}
	return p.listen(all[:len(plain)], all[len(plain):])
}

// listen closes the current listeners, and takes ownership of the new listeners.
func (p *Proxy) listen(plain, secure []net.Listener) error {
	p.mu.Lock()
	defer p.mu.Unlock()

	if p.retiring.Load() {
		closeAll(slices.Concat(plain, secure))
		return errors.New("the proxy is retiring")
	}
	closeAll(slices.Concat(p.plain, p.secure))
	p.plain = plain
	p.secure = secure

	for _, l := range plain {
		p.accepting.Go(func() { _ = p.server.Serve(clientListener{l, p}) })
	}
	for _, l := range secure {
		p.accepting.Go(func() { _ = p.server.Serve(tls.NewListener(clientListener{l, p}, p.tlsConfig)) })
	}
	return nil
}

// Listeners returns duplicates of the proxy's listeners, which the caller must close.
func (p *Proxy) Listeners() (plain, secure []*os.File, err error) {
	p.mu.Lock()
	defer p.mu.Unlock()

	var all []*os.File
	for _, l := range slices.Concat(p.plain, p.secure) {
		f, err := l.(*net.TCPListener).File()
		if err != nil {
			closeAll(all)
			return nil, nil, err
		}
		all = append(all, f)
	}
	return all[:len(p.plain)], all[len(p.plain):], nil
}

// Retire starts a graceful shutdown. It closes the listeners, and from then on every response tells the client not to
// reuse the connection. Done is closed when the last connection has ended.
func (p *Proxy) Retire() { p.retire(retireSilence, retireTimeout) }

// retire closes the listeners and drains the connections in the background. An idle connection is closed once it has
// had no traffic for silence. After timeout, the proxy is done even if connections remain.
func (p *Proxy) retire(silence, timeout time.Duration) {
	p.mu.Lock()
	defer p.mu.Unlock()

	p.retiring.Store(true)
	closeAll(slices.Concat(p.plain, p.secure))
	p.plain, p.secure = nil, nil
	p.accepting.Wait()
	_ = p.http2Server.Shutdown(p.done) // sends GOAWAY: see initServers

	go func() {
		defer p.markDone()
		ctx, cancel := context.WithTimeout(p.done, timeout)
		defer cancel()

		for p.limiter.closeSilent(silence) > 0 {
			select {
			case <-time.After(100 * time.Millisecond):
			case <-ctx.Done():
				return
			}
		}
	}()
}

// Done is closed when the graceful shutdown is over.
func (p *Proxy) Done() <-chan struct{} { return p.done.Done() }

// Close closes all connections at once, and flushes the logs.
func (p *Proxy) Close() {
	p.retire(0, 0)
	p.limiter.shrink(0)
	p.Set(wire.Table{})
	p.accessWriter.close()
	p.errorWriter.close()
}

func closeAll[C io.Closer](all []C) {
	for _, c := range all {
		c.Close()
	}
}
