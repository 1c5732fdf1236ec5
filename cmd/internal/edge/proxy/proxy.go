// Package proxy is the process that faces the internet. It ends TLS, finds a request's route, and passes the request to a replica.
//
// A connection comes through the gate, and each of its requests is an exchange. That finds its route in the table, and lets
// httputil.ReverseProxy do the copying, over a link to one of the route's replicas. limits.go has every limit.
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

	"github.com/minictl/minictl/cmd/internal/edge/wire"
)

// Proxy serves a table on the listeners that it is given. It is a wire.Proxy.
type Proxy struct {
	table       atomic.Pointer[table]
	limiter     *connLimiter
	server      *http.Server
	http2Server *http.Server // has no listener: see newServers
	tlsConfig   *tls.Config
	dial        dialFunc

	accessWriter, errorWriter *asyncWriter
	upstreamLog               *log.Logger

	retiring  atomic.Bool
	accepting sync.WaitGroup
	done      context.Context
	markDone  context.CancelFunc

	mu            sync.Mutex // guards the listeners, and makes changes of the table take turns
	plain, secure []net.Listener
}

type dialFunc func(context.Context, netip.AddrPort) (net.Conn, error)

// New returns a proxy without routes and listeners. It writes its access log to one stream and its problems to the other.
func New(access, problems io.Writer) *Proxy {
	p := &Proxy{limiter: newConnLimiter(), dial: dialTCP, accessWriter: newAsyncWriter(access), errorWriter: newAsyncWriter(problems)}
	p.done, p.markDone = context.WithCancel(context.Background())
	p.upstreamLog = newRateLimitedLogger(p.errorWriter)
	p.table.Store(&table{replaced: make(chan struct{})})
	p.tlsConfig = &tls.Config{
		NextProtos: []string{"h2", "http/1.1"},
		CipherSuites: []uint16{ // of TLS 1.2: only those with forward secrecy, and no CBC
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

// initServers makes a second server that only lends its HTTP/2 to the first. Shutting that one down tells HTTP/2's clients to go away
// and leaves HTTP/1 alone, whose connections Shutdown would close under a request that is on its way.
func (p *Proxy) initServers() {
	protocols := &http.Protocols{}
	protocols.SetHTTP1(true)
	protocols.SetHTTP2(true)
	protocols.SetUnencryptedHTTP2(true)

	p.http2Server = &http.Server{Protocols: protocols, IdleTimeout: idleTimeout}
	_ = p.http2Server.Serve(closedListener{}) // sets TLSNextProto

	p.server = &http.Server{
		Handler: http.HandlerFunc(p.serveHTTP), DisableGeneralOptionsHandler: true,
		Protocols: protocols, TLSNextProto: p.http2Server.TLSNextProto,
		ConnContext: connContext, ErrorLog: newRateLimitedLogger(p.errorWriter),
		MaxHeaderBytes: maxHeaderBytes, ReadHeaderTimeout: headerTimeout, IdleTimeout: idleTimeout,
		HTTP2: &http.HTTP2Config{
			MaxConcurrentStreams: maxStreams, MaxReadFrameSize: maxFrameBytes,
			// A stream whose replica does not read leaves room for the others.
			MaxReceiveBufferPerConnection: maxUnreadBytes, MaxReceiveBufferPerStream: maxUnreadBytes / 2,
		},
	}
}

type closedListener struct{}

func (closedListener) Accept() (net.Conn, error) { return nil, net.ErrClosed }
func (closedListener) Close() error              { return nil }
func (closedListener) Addr() net.Addr            { return nil }

// Set replaces the table. When it returns, the replicas that t lacks are withdrawn.
func (p *Proxy) Set(t wire.Table) {
	p.mu.Lock()
	defer p.mu.Unlock()

	old := p.table.Load()
	next := old.next(t, p.dial, p.upstreamLog)
	p.table.Store(next)
	for key, r := range old.upstreams {
		if next.upstreams[key] == nil {
			r.remove()
		}
	}
	close(old.replaced)
}

// Counts returns those of the table's routes.
func (p *Proxy) Counts() []wire.Counts {
	var all []wire.Counts
	for key, r := range p.table.Load().routes {
		all = append(all, r.counts.read(key, r.service.name))
	}
	return all
}

// Listen accepts on copies of these listeners, instead of those that it has.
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

func (p *Proxy) listen(plain, secure []net.Listener) error {
	p.mu.Lock()
	defer p.mu.Unlock()

	if p.retiring.Load() {
		closeAll(slices.Concat(plain, secure))
		return errors.New("the proxy is retiring")
	}
	closeAll(slices.Concat(p.plain, p.secure))
	p.plain, p.secure = plain, secure

	for _, l := range plain {
		p.accepting.Go(func() { _ = p.server.Serve(limitedListener{l, p.limiter}) })
	}
	for _, l := range secure {
		p.accepting.Go(func() { _ = p.server.Serve(tls.NewListener(limitedListener{l, p.limiter}, p.tlsConfig)) })
	}
	return nil
}

// Listeners returns copies of those that it accepts on.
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

// Retire closes the listeners. From now on each answer tells its client not to use the connection again, and Done follows the last.
func (p *Proxy) Retire() { p.retire(retireSilence, retireTimeout) }

func (p *Proxy) retire(silence, timeout time.Duration) {
	p.mu.Lock()
	defer p.mu.Unlock()

	p.retiring.Store(true)
	closeAll(slices.Concat(p.plain, p.secure))
	p.plain, p.secure = nil, nil
	p.accepting.Wait()
	_ = p.http2Server.Shutdown(p.done)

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

// Done is closed when the proxy has retired.
func (p *Proxy) Done() <-chan struct{} { return p.done.Done() }

// Close ends all connections, and writes the rest of the logs.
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
