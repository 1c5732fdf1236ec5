package transport

import (
	"cmp"
	"context"
	"crypto/rand"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/containerd/errdefs"

	"github.com/minictl/minictl/cluster/data/fence"
	"github.com/minictl/minictl/cluster/data/identity"
	"github.com/minictl/minictl/cluster/data/machine"
	"github.com/minictl/minictl/cluster/data/node"
	"github.com/minictl/minictl/cluster/network/connqueue"
)

// An epoch is a generation of the cluster's store; each takeover (`cluster recover`) starts a new one. A fence is a
// host's cluster ID with its current and past epochs. After TLS, the client sends its fence in a hello message. The
// server compares: the client may be of another cluster (Foreign), in an earlier epoch (Behind), in a later one, or in
// one that was recovered separately (Split).

// Protocol is the ALPN name of what a connection carries.
type Protocol string

// The protocols. Their names never change, so that any two releases get as far as the hello, which tells them apart.
const (
	Shared Protocol = "minictl-shared/1" // carries the next two as streams; see Open
	Gossip Protocol = "minictl-gossip/1"
	RPC    Protocol = "minictl-rpc/1"
	Raft   Protocol = "minictl-raft/1"
	Rejoin Protocol = "minictl-rejoin/1" // for members from another epoch; by node keys alone, since either may have another CA
	Renew  Protocol = "minictl-renew/1"  // for members with an invalid certificate; authenticated by node keys alone
	Link   Protocol = "minictl-link/1"   // carries the others to a host that only dials out; by node keys alone, in any epoch

	// A joining host sends no hello, so its ALPN name carries its release; see joinName. These two only name listeners.
	Join        Protocol = "join"
	RefusedJoin Protocol = "refused join" // from a host of another release
)

// byKey reports whether the two ends authenticate each other without the CA.
func (p Protocol) byKey() bool { return p == Rejoin || p == Renew || p == Link }

const (
	// dialTimeout bounds a dial with its handshake.
	dialTimeout = 5 * time.Second
	// handshakeTimeout replaces it once a host has accepted a connection that will be kept. A busy host
	// that had to begin all its handshakes again would never finish one.
	handshakeTimeout = 15 * time.Second
)

// Peers is what a transport must know of the cluster's members.
type Peers interface {
	// Authorize returns an error for an operator if id is not a member. It returns ErrCopy if that member is up at an
	// address other than addr.
	Authorize(ctx context.Context, id string, addr netip.AddrPort) error
	// Address returns a node's listening address.
	Address(id string) (netip.AddrPort, bool)
	// Recorded returns the address in a node's record, which may be outdated but does not depend on gossip.
	Recorded(id string) (netip.AddrPort, bool)
}

// ErrCopy means that a host has the key of a node that is up elsewhere.
var ErrCopy = errors.New("a copy of another node")

// Config describes a transport. None of its functions may block; those that are nil are not called.
type Config struct {
	Addr        netip.AddrPort // to listen on, TCP and UDP; port 0 picks one
	Advertised  netip.AddrPort // by which members know this host, if NAT translates it to Addr
	Credentials *identity.Credentials
	Fence       fence.Fence
	Peers       Peers
	Log         *slog.Logger
	Network     Network // nil: Kernel
	Detour      Detour  // reaches members behind NAT; nil: all members can be dialled
	Release     int     // the protocol number that peers must share; 0: node.Protocol
	Version     string  // of this minictl, which a peer of another release is told to install
	Moves       int     // how often another machine has replaced this member's host; see node.Node.Moves
	// Spoke is called after each hello and each answer to one, with the protocol number of the node that has sent it.
	Spoke func(node string, release int)
	// Met is called for a member in another epoch, with its listening address.
	Met func(node string, theirs fence.Fence, addr netip.AddrPort)
	// Untrusted is called when either end rejects the other's certificate. node is empty for an incoming connection.
	Untrusted func(node string)
	// Refused is called with a server's reason for rejecting this host as a non-member or a clone.
	Refused func(node string, why Refusal)
	// Replaced returns ErrCopy if a member's record shows more moves than a machine with its key knows of.
	Replaced func(node string, moves int) error
	// Inquired answers a machine that asks whether it is a clone of a member; see Inquire. It alone may block.
	Inquired func(ctx context.Context, node string, from netip.Addr, q machine.Inquiry) machine.Reply
}

// Transport is a listening host's end of the cluster's connections.
type Transport struct {
	cfg       Config
	tcp       net.Listener
	udp       *probed // the UDP socket, which filters out the packets that test reachability
	listeners map[Protocol]*connqueue.Listener
	gate      gate        // limits the number of unauthenticated connections
	detoured  chan []byte // packets that have arrived through the Detour
	run       string      // random for each Listen, so that peers can tell this host from a clone
	done      chan struct{}
	wg        sync.WaitGroup

	cred   atomic.Pointer[identity.Credentials]
	fence  atomic.Pointer[fence.Fence]
	mu     sync.Mutex
	conns  map[*Conn]struct{}
	raw    map[net.Conn]string  // in their handshake; with the node, if this host has dialled
	shared map[string][]*shared // by node
	dials  map[route]*sharedDial
	closed bool
}

// Listen opens the port and starts to accept. Close ends what it started.
func Listen(ctx context.Context, cfg Config) (*Transport, error) {
	if cfg.Network == nil {
		cfg.Network = Kernel{}
	}
	cfg.Release = cmp.Or(cfg.Release, node.Protocol)

	tcp, udp, err := cfg.Network.Listen(ctx, cfg.Addr)
	if err != nil {
		return nil, err
	}

	t := &Transport{
		cfg: cfg, tcp: tcp, udp: &probed{PacketConn: udp},
		listeners: map[Protocol]*connqueue.Listener{},
		detoured:  make(chan []byte, 256),
		run:       rand.Text(),
		done:      make(chan struct{}),
		conns:     map[*Conn]struct{}{},
		raw:       map[net.Conn]string{},
		shared:    map[string][]*shared{},
		dials:     map[route]*sharedDial{},
	}

	t.cred.Store(cfg.Credentials)
	t.fence.Store(&cfg.Fence)
	for _, p := range []Protocol{Shared, Gossip, Raft, RPC, Join, RefusedJoin, Rejoin, Renew, Link} {
		t.listeners[p] = connqueue.New(tcp.Addr())
	}

	t.wg.Add(1)
	go t.accept()
	return t, nil
}

// SetCredentials replaces the certificate for all connections from now on; those that exist go on.
func (t *Transport) SetCredentials(c *identity.Credentials) { t.cred.Store(c) }

// Credentials returns the credentials in use.
func (t *Transport) Credentials() *identity.Credentials { return t.cred.Load() }

// SetFence updates the past epochs. The current epoch must not change during a Transport's life.
func (t *Transport) SetFence(f fence.Fence) { t.fence.Store(&f) }

// Addr is where other hosts reach the transport.
func (t *Transport) Addr() netip.AddrPort {
	return cmp.Or(t.cfg.Advertised, t.tcp.Addr().(*net.TCPAddr).AddrPort())
}

// Packets is the UDP socket. Close closes it.
func (t *Transport) Packets() net.PacketConn { return t.udp }

// Listener returns the listener for one protocol. Its connections are *Conn.
func (t *Transport) Listener(p Protocol) net.Listener { return t.listeners[p] }

func (t *Transport) accept() {
	defer t.wg.Done()
	for {
		conn, err := t.tcp.Accept()
		if err != nil {
			if errors.Is(err, net.ErrClosed) {
				return
			}
			// Out of file descriptors, most likely. The listener is still good.
			t.cfg.Log.Warn("accept cluster connection", "err", err)
			select {
			case <-time.After(100 * time.Millisecond):
				continue
			case <-t.done:
				return
			}
		}

		if gone := t.gate.enter(conn); gone != nil {
			gone.Close() // its serve goroutine cleans up
		}
		t.wg.Go(func() { t.serve(conn) })
	}
}

// serve takes one connection through its handshake and hands it to its protocol's listener.
func (t *Transport) serve(conn net.Conn) {
	joins := false
	defer func() {
		if !joins {
			t.gate.leave(conn)
		}
	}()

	if !t.track(conn, "") {
		conn.Close()
		return
	}
	defer t.untrack(conn)

	ctx, cancel := context.WithTimeout(context.Background(), handshakeTimeout)
	defer cancel()

	conn.SetDeadline(time.Now().Add(handshakeTimeout))
	tc := tls.Server(conn, t.serverConfig())
	if err := tc.HandshakeContext(ctx); err != nil {
		// Anybody can open a connection; that is nothing an operator acts upon.
		t.cfg.Log.Debug("refused cluster connection", "remote", conn.RemoteAddr().String(), "err", err)
		if t.isProbeOfOtherRelease(err) {
			_, _ = io.Copy(io.Discard, conn) // until the caller gives up, or the deadline
		}
		conn.Close()
		// A failed Link says nothing about certificates: its caller expected another host at this private address.
		if Protocol(tc.ConnectionState().NegotiatedProtocol) != Link {
			t.untrusted("", "", err)
		}
		return
	}

	state := tc.ConnectionState()
	p := t.protocolOf(state.NegotiatedProtocol)
	setKeepAlive(conn, p)

	c := &Conn{Conn: tc, below: conn, protocol: p, owner: t}
	if !p.isJoin() {
		c.Peer, _ = identity.IDOf(state.PeerCertificates[0].PublicKey) // verified by the handshake
		if err := t.admit(ctx, c, p); err != nil {
			t.cfg.Log.Log(ctx, level(err), "refused cluster connection", "node", c.Peer, "remote", conn.RemoteAddr().String(), "err", err)
			conn.Close()
			return
		}
	}

	conn.SetDeadline(time.Time{})
	joins = p.isJoin() // counts as unauthenticated until it closes
	if !t.adopt(c) || t.deliver(ctx, c) != nil {
		c.Close()
	}
}

func (t *Transport) deliver(ctx context.Context, c *Conn) error {
	if c.protocol == Shared {
		return t.share(c)
	}
	return t.listeners[c.protocol].Deliver(ctx, c)
}

// level returns the log level for a failed admission: Warn for a refusal, Debug if the caller has only gone away.
func level(err error) slog.Level {
	if errdefs.IsUnavailable(err) && !errdefs.IsPermissionDenied(err) {
		return slog.LevelDebug
	}
	return slog.LevelWarn
}

// admit reads an authenticated caller's hello, checks its cluster, epoch and membership, and sends the answer.
func (t *Transport) admit(ctx context.Context, c *Conn, p Protocol) error {
	var theirs hello
	if err := readFrame(c, &theirs); err != nil {
		return err
	}

	if theirs.Release != t.cfg.Release {
		return t.refuseRelease(c, theirs)
	}
	if theirs.Inquiry != nil && t.cfg.Inquired != nil {
		return t.reply(ctx, c, *theirs.Inquiry)
	}

	t.spoke(c.Peer, theirs.Release)
	c.Run, c.listens, c.hello = theirs.Run, theirs.Addr.String(), &theirs
	own := *t.fence.Load()
	relation, err, member := own.Compare(theirs.Fence), own.Check(theirs.Fence), false
	isLeftOut := false
	if relation != fence.Foreign {
		unknown := t.authorize(ctx, c.Peer, theirs)
		member = unknown == nil
		isLeftOut = relation == fence.Behind && errors.Is(unknown, node.ErrNotMember)
		// Being no member outranks a wrong epoch. For a member, this clears the error if p is allowed between epochs.
		if !member || p.crossesEpochs() {
			err = unknown
		}
		if !member && (relation == fence.Behind || relation == fence.Split) {
			err = fmt.Errorf("it is from before a takeover of this cluster (epoch %s, now %s), or from another partition, "+
				"and is unknown here: if it joined there, it is admitted once a host that knows it has rejoined; else node %s is not a member: "+
				"run `minictl cluster rejoin --token TOKEN ADDRESS` on it, with what `minictl cluster token` prints on a manager: %w",
				theirs.Epoch, own.Epoch, c.Peer, errdefs.ErrPermissionDenied)
		}
	}

	// If both hosts have dialled each other at once, only one of the two connections is kept.
	if err == nil && p == Shared && t.crossed(c) {
		_, _ = io.Copy(io.Discard, c) // the member hangs up once it has taken the other into use
		return fmt.Errorf("both hosts have dialled: %w", errdefs.ErrUnavailable)
	}

	a := answer{Release: t.cfg.Release, Moves: t.cfg.Moves}
	if err != nil {
		a.Refused, a.Copy = err.Error(), errors.Is(err, ErrCopy)
		a.Removed = errors.Is(err, node.ErrNotMember)
		a.LeftOut = isLeftOut
	}
	if member && err != nil { // only the epoch is wrong; both ends must learn that, so that one can rejoin
		a.Fence, a.Addr = &own, t.Addr()
		t.met(c.Peer, theirs)
	}

	err = errors.Join(err, writeFrame(c, a))
	if p == Raft {
		c.Conn = &terse{Conn: c.Conn}
	}
	return err
}

// authorize returns an error unless the caller is a member that this host can work with.
func (t *Transport) authorize(ctx context.Context, id string, theirs hello) error {
	if err := t.cfg.Peers.Authorize(ctx, id, theirs.Addr); err != nil {
		return err
	}
	// Counts of moves are comparable only within one epoch, because restoring a backup sets them back.
	if err := t.checkMoves(id, theirs.Moves); err != nil && theirs.Epoch == t.fence.Load().Epoch {
		return err
	}
	if t.cfg.Detour == nil {
		return nil
	}
	return t.cfg.Detour.CheckRun(ctx, id, theirs.Run)
}

// met reports a member in another epoch.
func (t *Transport) met(node string, theirs hello) {
	if own := *t.fence.Load(); t.cfg.Met != nil && own.Cluster == theirs.Cluster && own.Epoch != theirs.Epoch {
		t.cfg.Met(node, theirs.Fence, theirs.Addr)
	}
}

// DialAddr opens a connection to the node id, which is expected at addr unless it takes the Detour. If a certificate or
// the protocol is rejected, greet dials again without the CA, so that both hosts learn whether their epochs or releases differ.
func (t *Transport) DialAddr(ctx context.Context, id, addr string, p Protocol) (_ *Conn, err error) {
	ctx, cancel := context.WithTimeout(ctx, handshakeTimeout)
	defer cancel()

	dial, cancel := context.WithTimeout(ctx, dialTimeout)
	defer cancel()
	if p != RPC && p != Shared { // only these two get the longer handshakeTimeout
		ctx = dial
	}

	defer func() {
		if err != nil {
			err = quoting{err} // strips control characters, since the text may come from the other host
		}
	}()

	conn, err := t.connect(dial, id, addr, p)
	if err != nil {
		return nil, fmt.Errorf("dial node %s: %w: %w", id, err, errdefs.ErrUnavailable)
	}

	if !t.track(conn, id) {
		conn.Close()
		return nil, fmt.Errorf("dial node %s: %w", id, net.ErrClosed)
	}
	defer t.untrack(conn)

	setKeepAlive(conn, p)
	tc := tls.Client(conn, t.clientConfig(id, p))
	c := &Conn{Conn: tc, Peer: id, below: conn, listens: addr, protocol: p, owner: t}
	if err := tc.HandshakeContext(ctx); err != nil {
		conn.Close()
		if isUnknownProtocol(err) && !p.byKey() || t.untrusted(id, p, err) {
			t.greet(ctx, id, addr)
		}
		return nil, fmt.Errorf("dial node %s at %s: %w: %w", id, addr, err, errdefs.ErrUnavailable)
	}

	deadline, _ := ctx.Deadline()
	conn.SetDeadline(deadline)
	stop := context.AfterFunc(ctx, func() { conn.Close() })
	err = t.introduce(c)
	if !stop() {
		err = fmt.Errorf("%w: %w", ctx.Err(), errdefs.ErrUnavailable)
	}
	if err != nil {
		conn.Close()
		if t.untrusted(id, p, err) {
			t.greet(ctx, id, addr)
		}
		return nil, fmt.Errorf("dial node %s at %s: %w", id, addr, err)
	}

	conn.SetDeadline(time.Time{})
	if !t.adopt(c) {
		conn.Close()
		return nil, fmt.Errorf("dial node %s: %w", id, net.ErrClosed)
	}
	return c, nil
}

// untrusted reports err, and returns true, if a certificate caused it. In TLS 1.3 a client learns only after its handshake that its
// certificate was rejected.
func (t *Transport) untrusted(id string, p Protocol, err error) bool {
	var theirs *tls.CertificateVerificationError
	var own *net.OpError
	isCertificateError := errors.As(err, &theirs) || errors.As(err, &own) && own.Op == "remote error"
	if t.cfg.Untrusted != nil && !p.byKey() && isCertificateError {
		t.cfg.Untrusted(id)
		return true
	}
	return false
}

// introduce is the client's side of admit: it sends the hello and checks the answer.
func (t *Transport) introduce(c *Conn) error {
	own := hello{Fence: *t.fence.Load(), Addr: t.Addr(), Release: t.cfg.Release, Run: t.run, Moves: t.cfg.Moves}
	if err := writeFrame(c, own); err != nil {
		return err
	}

	var a answer
	if err := readFrame(c, &a); err != nil {
		return err
	}

	// This comes first. What a daemon of another release says of this host, such as that it was removed, may be long outdated.
	t.spoke(c.Peer, a.Release)
	if a.Release != t.cfg.Release {
		return t.errOtherRelease(a.Release)
	}
	if a.Refused != "" {
		if a.Fence != nil {
			t.met(c.Peer, hello{Fence: *a.Fence, Addr: a.Addr})
			return fenced{a.refusal()}
		}
		if t.cfg.Refused != nil {
			t.cfg.Refused(c.Peer, a.refusal())
		}
		return a.refusal()
	}
	if c.protocol == Raft {
		c.Conn = &terse{Conn: c.Conn}
	}
	// Share no connection with a machine that another has replaced. It would never need to dial this host, and so would
	// never get the refusal that tells it of its replacement.
	if c.protocol == Shared {
		return t.checkMoves(c.Peer, a.Moves)
	}
	return nil
}

// track registers a connection in its handshake, so that Close and Drop can end it. It returns false after Close.
func (t *Transport) track(conn net.Conn, id string) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	if !t.closed {
		t.raw[conn] = id
	}
	return !t.closed
}

func (t *Transport) untrack(conn net.Conn) {
	t.mu.Lock()
	defer t.mu.Unlock()
	delete(t.raw, conn)
}

// adopt makes Close and Drop responsible for the connection.
func (t *Transport) adopt(c *Conn) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	if !t.closed {
		t.conns[c] = struct{}{}
	}
	return !t.closed
}

// Drop closes all connections with a node: it has left, or its host is dead and they would only time out. With
// protocols, it closes only theirs.
func (t *Transport) Drop(id string, only ...Protocol) {
	t.drop(id,
		func(c *Conn) bool { return len(only) == 0 || slices.Contains(only, c.protocol) },
		func(net.Conn) bool { return len(only) == 0 })
}

// DropFormer closes the connections with a node that has moved, except those that already use its current address.
func (t *Transport) DropFormer(id string, current netip.AddrPort) {
	t.drop(id,
		func(c *Conn) bool { return c.listens != "" && c.listens != current.String() }, // a stream ends with its connection
		func(handshake net.Conn) bool { return handshake.RemoteAddr().String() != current.String() })
}

func (t *Transport) drop(id string, dropsConn func(*Conn) bool, dropsHandshake func(net.Conn) bool) {
	t.mu.Lock()
	var drop []*Conn
	for c := range t.conns {
		if c.Peer == id && dropsConn(c) {
			drop = append(drop, c)
		}
	}

	var handshakes []net.Conn
	for c, to := range t.raw {
		if to == id && dropsHandshake(c) {
			handshakes = append(handshakes, c)
		}
	}
	t.mu.Unlock()

	for _, c := range handshakes {
		c.Close()
	}
	for _, c := range drop {
		c.abort()
	}
}

// Close closes the port and every connection and waits for what Listen started.
func (t *Transport) Close() error {
	t.mu.Lock()
	if t.closed {
		t.mu.Unlock()
		return nil
	}

	t.closed = true
	close(t.done)
	var conns []net.Conn
	for c := range t.conns {
		conns = append(conns, c.NetConn())
	}

	for c := range t.raw {
		conns = append(conns, c)
	}

	for _, d := range t.dials {
		d.cancel()
	}
	clear(t.conns)
	t.mu.Unlock()

	errs := []error{t.tcp.Close(), t.udp.Close()}
	for _, c := range slices.All(conns) {
		c.Close()
	}

	for _, l := range t.listeners {
		l.Close()
	}
	t.wg.Wait()

	for i, err := range errs {
		if errors.Is(err, net.ErrClosed) { // gossip may have closed the socket first
			errs[i] = nil
		}
	}
	return errors.Join(errs...)
}
