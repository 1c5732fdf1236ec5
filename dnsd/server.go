// Package dnsd is the resolver that containers reach at 127.0.0.11. It answers for the names on their networks and
// forwards all other queries to upstream servers.
//
// Each container has its own sockets, which identify it. The server fetches the container's View for every query and
// keeps no state about names.
package dnsd

import (
	"context"
	"errors"
	"log/slog"
	"maps"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/miekg/dns"
	"golang.org/x/net/netutil"
)

const (
	// maxUDP is the largest message taken from a UDP socket, in bytes.
	maxUDP = 4096
	// maxConnections is how many TCP connections of one container are served at a time; others wait in the kernel.
	maxConnections = 64
)

// Server answers queries on any number of socket pairs. It is safe for concurrent use.
type Server struct {
	log     *slog.Logger
	forward *forwarder

	queries, failures atomic.Uint64
	outcomes          [outcomes]atomic.Uint64
	budget            budget // limits the forwarded queries in flight, and shares that limit among containers

	mu      sync.Mutex
	clients map[string]*client
	held    bool // between Hold and Release
}

// Counts returns the total number of queries, and how many got SERVFAIL or no response.
func (s *Server) Counts() (queries, failures uint64) { return s.queries.Load(), s.failures.Load() }

// Outcome is how a query ended.
type Outcome int

// The outcomes. Refused and those after it are failures.
const (
	Forwarded  Outcome = iota // an upstream server answered
	Missing                   // the name is unknown and may not be forwarded
	Refused                   // too many queries were in flight
	NoUpstream                // there is no upstream server
	Unanswered                // no upstream server answered
	Malformed                 // not a standard query with one question
	outcomes
)

// Outcomes returns the query totals by outcome. Queries answered from a zone are not included.
func (s *Server) Outcomes() map[Outcome]uint64 {
	out := make(map[Outcome]uint64, outcomes)
	for o := range outcomes {
		out[o] = s.outcomes[o].Load()
	}
	return out
}

func (s *Server) count(o Outcome) { s.outcomes[o].Add(1) }

// rcode returns a packed message's response code (RFC 1035 section 4.1.1).
func rcode(raw []byte) int {
	if len(raw) <= lowFlagsAt {
		return dns.RcodeFormatError
	}
	return int(raw[lowFlagsAt] & rcodeMask)
}

// client is one container's pair of sockets.
type client struct {
	id   string
	log  *slog.Logger
	stop context.CancelFunc
	wg   sync.WaitGroup

	mu      sync.Mutex
	waiting []*dns.Server // not yet started
	servers []*dns.Server
	closed  bool

	forwarded int // queries in flight, guarded by the budget's mutex
	refused   refusalLog
	throttle  throttle // slows the reading of queries while the container exceeds its budget
}

// refusalLog warns, at most once a minute, that a container exceeds its budget.
type refusalLog struct {
	mu   sync.Mutex
	last time.Time
}

func (r *refusalLog) warn(log *slog.Logger, container string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if time.Since(r.last) < time.Minute {
		return
	}
	r.last = time.Now()
	log.Warn("a container asks for more names than the name servers answer: some queries fail", "container", container)
}

// NewServer returns a Server without sockets.
func NewServer(log *slog.Logger) *Server {
	log = log.With("component", "dnsd")
	return &Server{log: log, forward: newForwarder(log), clients: map[string]*client{}}
}

// Add takes ownership of two sockets, either of which may be nil, and serves them until Remove. It replaces any sockets
// with the same id. view is called concurrently for every query and must be fast.
func (s *Server) Add(id string, udp net.PacketConn, tcp net.Listener, view func() View) {
	s.Remove(id)
	ctx, stop := context.WithCancel(context.Background())
	c := &client{id: id, log: s.log, stop: stop}
	answer := func(w dns.ResponseWriter, req *dns.Msg) { s.answer(ctx, c, w, req, view()) }

	if udp != nil {
		if err := growBuffer(udp); err != nil {
			s.log.Warn("queries may be lost while the daemon restarts", "err", err)
		}
		c.waiting = append(c.waiting, &dns.Server{
			PacketConn:  s.withFastPath(udp, &c.throttle, view),
			UDPSize:     maxUDP,
			Handler:     dns.HandlerFunc(answer),
			ReadTimeout: time.Hour, // the library wakes at each timeout, and idle containers should cost nothing
		})
	}
	if tcp != nil {
		c.waiting = append(c.waiting, &dns.Server{Listener: netutil.LimitListener(tcp, maxConnections), Handler: dns.HandlerFunc(answer)})
	}

	s.mu.Lock()
	s.clients[id] = c
	held := s.held
	s.mu.Unlock()
	if !held {
		c.start()
	}
}

// Hold delays serving newly added sockets until Release, so that their queries queue in the kernel. A starting daemon
// uses it to avoid denying names that it has not loaded yet.
func (s *Server) Hold() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.held = true
}

// Release starts serving the sockets added since Hold.
func (s *Server) Release() {
	s.mu.Lock()
	s.held = false
	all := slices.Collect(maps.Values(s.clients))
	s.mu.Unlock()
	for _, c := range all {
		c.start()
	}
}

// Serves reports whether id has sockets here.
func (s *Server) Serves(id string) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.clients[id] != nil
}

// Remove closes the sockets of id, if any. It cancels their forwarded queries and waits for the handlers to return.
func (s *Server) Remove(id string) {
	s.mu.Lock()
	c := s.clients[id]
	delete(s.clients, id)
	s.mu.Unlock()
	if c != nil {
		c.close(0)
	}
}

// Close removes all sockets. Queries in flight get a short time to finish, because the next daemon inherits only those
// still queued in the sockets.
func (s *Server) Close() {
	s.mu.Lock()
	all := s.clients
	s.clients = map[string]*client{}
	s.mu.Unlock()
	var wg sync.WaitGroup
	for _, c := range all {
		wg.Go(func() { c.close(hedgeDelay) })
	}
	wg.Wait()
}

// start starts the client's waiting servers.
func (c *client) start() {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.closed {
		return
	}
	for _, srv := range c.waiting {
		c.serve(srv)
	}
	c.waiting = nil
}

// serve starts one server and waits until it runs, since it cannot be shut down before that.
func (c *client) serve(srv *dns.Server) {
	started := make(chan struct{})
	srv.NotifyStartedFunc = func() { close(started) }
	ended := make(chan struct{})
	c.wg.Go(func() {
		defer close(ended)
		if err := srv.ActivateAndServe(); err != nil && !errors.Is(err, net.ErrClosed) {
			c.log.Error("resolver socket failed", "err", err)
		}
	})

	select {
	case <-started:
		c.servers = append(c.servers, srv)
	case <-ended:
		closeSockets(srv)
	}
}

// close stops accepting queries. After the grace period it cancels those in flight and closes open connections.
func (c *client) close(grace time.Duration) {
	c.mu.Lock()
	defer c.mu.Unlock()

	c.closed = true
	shutdown := func(srv *dns.Server) { _ = srv.Shutdown() } // fails only if the server has already stopped
	if grace == 0 {
		c.stop()
	}
	defer time.AfterFunc(grace, func() {
		c.stop()
		for _, srv := range c.servers {
			shutdown(srv)
		}
	}).Stop()

	for _, srv := range c.servers {
		if srv.PacketConn != nil || grace == 0 {
			shutdown(srv) // for TCP this would drop connections whose query is still unread
		}
		closeSockets(srv)
	}

	for _, srv := range c.waiting {
		closeSockets(srv)
	}
	c.wg.Wait()
	c.stop()
}

func closeSockets(srv *dns.Server) {
	if srv.PacketConn != nil {
		_ = srv.PacketConn.Close()
	}
	if srv.Listener != nil {
		_ = srv.Listener.Close()
	}
}

// answer resolves one query and writes the response.
func (s *Server) answer(ctx context.Context, c *client, w dns.ResponseWriter, req *dns.Msg, v View) {
	overTCP := w.RemoteAddr().Network() == "tcp"
	s.queries.Add(1)
	raw, err := s.resolve(ctx, c, req, v, overTCP)
	if err != nil || raw == nil || rcode(raw) == dns.RcodeServerFailure {
		s.failures.Add(1)
	}
	if err == nil && raw != nil {
		_, err = w.Write(raw)
	}
	if err != nil {
		// The client is gone or will retry.
		s.log.Debug("query unanswered", "err", err)
	}
}

// resolve returns the packed response to a query, or nil if the client is being removed.
func (s *Server) resolve(ctx context.Context, c *client, req *dns.Msg, v View, overTCP bool) ([]byte, error) {
	switch {
	case req.Response || len(req.Question) != 1:
		s.count(Malformed)
		return pack(reply(req, dns.RcodeFormatError, nil), req, overTCP)
	case req.Opcode != dns.OpcodeQuery:
		s.count(Malformed)
		return pack(reply(req, dns.RcodeNotImplemented, nil), req, overTCP)
	}

	q := req.Question[0]
	if rrs, ok := v.local(q); ok {
		return pack(reply(req, dns.RcodeSuccess, rrs), req, overTCP)
	}

	if v.LoadUpstreams != nil {
		v.Upstreams, v.Ndots = v.LoadUpstreams()
	}
	// An empty answer for a single-label name makes the client go on with its search list.
	if v.needsSearchList(q) {
		s.count(Missing)
		return pack(reply(req, dns.RcodeSuccess, nil), req, overTCP)
	}
	// A view with a suffix is for a client that has other resolvers, so nothing is forwarded.
	if v.Suffix != "" {
		s.count(Missing)
		return pack(reply(req, v.rcodeForUnknown(q.Name), nil), req, overTCP)
	}
	// A container that is only on internal networks may ask only servers that are dialled from inside the container.
	mayForward := !v.Internal || v.Dial != nil
	if !mayForward || len(v.Upstreams) == 0 {
		s.count(NoUpstream)
		return pack(reply(req, dns.RcodeServerFailure, nil), req, overTCP)
	}

	if !s.budget.acquire(&c.forwarded) {
		c.refused.warn(s.log, c.id)
		c.throttle.refused()
		s.count(Refused)
		return pack(reply(req, dns.RcodeServerFailure, nil), req, overTCP)
	}
	defer s.budget.release(&c.forwarded)

	raw, err := s.forward.exchange(ctx, req, v.Upstreams, v.Dial, overTCP)
	switch {
	case ctx.Err() != nil:
		return nil, nil
	case err != nil:
		s.log.Debug("no upstream answered", "name", q.Name, "err", err)
		s.count(Unanswered)
		return pack(reply(req, dns.RcodeServerFailure, nil), req, overTCP)
	}

	s.count(Forwarded)
	if overTCP || len(raw) <= udpSize(req) {
		return raw, nil
	}

	// The response exceeds the client's UDP size limit, and must be unpacked to be truncated.
	m := new(dns.Msg)
	if err := m.Unpack(raw); err != nil {
		return pack(reply(req, dns.RcodeServerFailure, nil), req, overTCP)
	}
	return pack(m, req, overTCP)
}

// pack packs a response. For UDP it truncates to the client's size limit and sets TC, so the client retries over TCP.
func pack(m, req *dns.Msg, overTCP bool) ([]byte, error) {
	if !overTCP {
		m.Truncate(udpSize(req))
	}
	return m.Pack()
}
