// Package dnsd is the resolver that containers find at 127.0.0.11: it answers the names of their networks itself and
// hands everything else to upstream servers.
//
// Each container has sockets of its own, so who asks is known by the socket. What a container may see is a View, read
// anew for every query; the server keeps no state about names.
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

// Server answers queries on any number of socket pairs. Its methods may be called from any goroutine.
type Server struct {
	log     *slog.Logger
	forward *forwarder

	queries, failures atomic.Uint64
	outcomes          [outcomes]atomic.Uint64
	budget            budget

	mu      sync.Mutex
	clients map[string]*client
	held    bool // between Hold and Release
}

// Counts are the queries so far, and those of them that were answered with SERVFAIL or not at all.
func (s *Server) Counts() (queries, failures uint64) { return s.queries.Load(), s.failures.Load() }

// Outcome is how a query ended.
type Outcome int

// The outcomes. From Refused on they are failures.
const (
	Forwarded Outcome = iota // an upstream server answered
	Missing                  // there is no such name here, and nobody else was to be asked
	Refused                  // too many queries were under way
	Alone                    // there is no upstream server
	Silent                   // no upstream server answered
	Malformed                // it was no query
	outcomes
)

// Outcomes are the queries so far by how they ended. The others were answered from containers' names.
func (s *Server) Outcomes() map[Outcome]uint64 {
	out := make(map[Outcome]uint64, outcomes)
	for o := range outcomes {
		out[o] = s.outcomes[o].Load()
	}
	return out
}

func (s *Server) note(o Outcome) { s.outcomes[o].Add(1) }

// rcode is a packed message's response code (RFC 1035 section 4.1.1).
func rcode(raw []byte) int {
	if len(raw) < 4 {
		return dns.RcodeFormatError
	}
	return int(raw[3] & 0x0f)
}

// client is one container's pair of sockets.
type client struct {
	id   string
	log  *slog.Logger
	stop context.CancelFunc
	wg   sync.WaitGroup

	mu      sync.Mutex
	waiting []*dns.Server // not begun
	servers []*dns.Server
	closed  bool

	forwarded int // queries under way; the server's budget guards it
	refused   refusals
	pace      pace
}

// refusals tells once in a while that a container's queries are not forwarded.
type refusals struct {
	mu   sync.Mutex
	told time.Time
}

func (r *refusals) tell(log *slog.Logger, container string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if time.Since(r.told) < time.Minute {
		return
	}
	r.told = time.Now()
	log.Warn("a container asks for more names than the name servers answer: some queries fail", "container", container)
}

// NewServer gives a Server that serves nobody yet.
func NewServer(log *slog.Logger) *Server {
	log = log.With("component", "dnsd")
	return &Server{log: log, forward: newForwarder(log), clients: map[string]*client{}}
}

// Add serves the two sockets, which are the Server's from now on, until Remove; either may be nil. view is called for
// each query, from many goroutines, and has to be quick. Sockets under an id that is already served replace the earlier
// ones.
func (s *Server) Add(id string, udp net.PacketConn, tcp net.Listener, view func() View) {
	s.Remove(id)
	ctx, stop := context.WithCancel(context.Background())
	c := &client{id: id, log: s.log, stop: stop}
	answer := func(w dns.ResponseWriter, req *dns.Msg) { s.answer(ctx, c, w, req, view()) }
	if udp != nil {
		if err := hold(udp); err != nil {
			s.log.Warn("few questions can wait while the daemon is restarted", "err", err)
		}
		c.waiting = append(c.waiting, &dns.Server{PacketConn: s.quicken(udp, &c.pace, view), UDPSize: maxUDP, Handler: dns.HandlerFunc(answer),
			// The library wakes up at each timeout to look around; a thousand idle containers should cost nothing.
			ReadTimeout: time.Hour})
	}

	if tcp != nil {
		c.waiting = append(c.waiting, &dns.Server{Listener: netutil.LimitListener(tcp, maxConnections), Handler: dns.HandlerFunc(answer)})
	}

	s.mu.Lock()
	s.clients[id] = c
	held := s.held
	s.mu.Unlock()
	if !held {
		c.begin()
	}
}

// Hold lets questions wait in their sockets, those of sockets to come included, until Release. Nobody is told meanwhile that
// a name does not exist that the server's owner has only not heard of yet.
func (s *Server) Hold() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.held = true
}

// Release answers what has waited since Hold, and all that comes.
func (s *Server) Release() {
	s.mu.Lock()
	s.held = false
	all := slices.Collect(maps.Values(s.clients))
	s.mu.Unlock()
	for _, c := range all {
		c.begin()
	}
}

// Serves reports whether id has sockets here.
func (s *Server) Serves(id string) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.clients[id] != nil
}

// Remove closes the sockets of id and returns when no query of theirs is under way; unknown ids are no error. Queries
// that wait for an upstream are given up.
func (s *Server) Remove(id string) {
	s.mu.Lock()
	c := s.clients[id]
	delete(s.clients, id)
	s.mu.Unlock()
	if c != nil {
		c.close(0)
	}
}

// Close removes every id. Queries that are under way have patience to be answered: whoever keeps the sockets has those that
// come after, but nobody has these.
func (s *Server) Close() {
	s.mu.Lock()
	all := s.clients
	s.clients = map[string]*client{}
	s.mu.Unlock()
	var wg sync.WaitGroup
	for _, c := range all {
		wg.Go(func() { c.close(patience) })
	}
	wg.Wait()
}

// begin reads the sockets.
func (c *client) begin() {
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

// serve starts one server and returns when it reads, since one that has not started cannot be stopped.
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

// close takes no more questions and gives up those that are not answered in time, open connections with them.
func (c *client) close(within time.Duration) {
	c.mu.Lock()
	defer c.mu.Unlock()

	c.closed = true
	shutdown := func(srv *dns.Server) { _ = srv.Shutdown() } // the only error is that the server ended by itself
	if within == 0 {
		c.stop()
	}
	defer time.AfterFunc(within, func() {
		c.stop()
		for _, srv := range c.servers {
			shutdown(srv)
		}
	}).Stop()

	for _, srv := range c.servers {
		if srv.PacketConn != nil || within == 0 {
			shutdown(srv) // of TCP, it ends connections whose question has not been read yet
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

// answer decides who answers one query, and writes the answer.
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
		// The asker is gone or will ask again; nobody here can do more.
		s.log.Debug("query unanswered", "err", err)
	}
}

// resolve gives the packed answer to a query; none when the client is being removed.
func (s *Server) resolve(ctx context.Context, c *client, req *dns.Msg, v View, overTCP bool) ([]byte, error) {
	switch {
	case req.Response || len(req.Question) != 1:
		s.note(Malformed)
		return fit(reply(req, dns.RcodeFormatError, nil), req, overTCP)
	case req.Opcode != dns.OpcodeQuery:
		s.note(Malformed)
		return fit(reply(req, dns.RcodeNotImplemented, nil), req, overTCP)
	}

	q := req.Question[0]
	if rrs, ok := v.local(q); ok {
		return fit(reply(req, dns.RcodeSuccess, rrs), req, overTCP)
	}

	if v.Beyond != nil {
		v.Upstreams, v.Ndots = v.Beyond()
	}
	if v.heldBack(q) {
		s.note(Missing)
		return fit(reply(req, dns.RcodeSuccess, nil), req, overTCP)
	}

	if v.Suffix != "" {
		s.note(Missing)
		return fit(reply(req, v.missing(q.Name), nil), req, overTCP)
	}
	if v.Internal && v.Dial == nil || len(v.Upstreams) == 0 {
		s.note(Alone)
		return fit(reply(req, dns.RcodeServerFailure, nil), req, overTCP)
	}

	if !s.budget.take(&c.forwarded) {
		c.refused.tell(s.log, c.id)
		c.pace.refused()
		s.note(Refused)
		return fit(reply(req, dns.RcodeServerFailure, nil), req, overTCP)
	}
	defer s.budget.give(&c.forwarded)

	raw, err := s.forward.exchange(ctx, req, v.Upstreams, v.Dial, overTCP)
	switch {
	case ctx.Err() != nil:
		return nil, nil
	case err != nil:
		s.log.Debug("no upstream answered", "name", q.Name, "err", err)
		s.note(Silent)
		return fit(reply(req, dns.RcodeServerFailure, nil), req, overTCP)
	}

	s.note(Forwarded)
	if overTCP || len(raw) <= udpSize(req) {
		return raw, nil
	}

	m := new(dns.Msg)
	if err := m.Unpack(raw); err != nil {
		return fit(reply(req, dns.RcodeServerFailure, nil), req, overTCP)
	}
	return fit(m, req, overTCP)
}

// fit packs a message, cut to what the asker takes over UDP; the TC bit sends it to TCP for the rest.
func fit(m, req *dns.Msg, overTCP bool) ([]byte, error) {
	if !overTCP {
		m.Truncate(udpSize(req))
	}
	return m.Pack()
}
