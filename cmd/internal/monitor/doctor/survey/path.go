package survey

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"io"
	"net"
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/containerd/errdefs"
	"golang.org/x/sys/unix"

	"github.com/minictl/minictl/cluster"
	"github.com/minictl/minictl/cluster/network/transport"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/untrusted"
	"github.com/minictl/minictl/cmd/internal/monitor/doctor"
	"github.com/minictl/minictl/netdriver/paths"
	"github.com/minictl/minictl/netdriver/probe"
)

// A path counts as blocked only if nothing arrives in any round. The times are generous because a busy host answers
// late.
const (
	rounds    = 5
	roundTime = 500 * time.Millisecond
	callTime  = 2500 * time.Millisecond // TCP connect timeout; allows for one retransmitted SYN
)

// handshakeRounds outlast the five seconds after which WireGuard repeats a handshake.
const handshakeRounds = 14

// probePath probes the path to a member. It also returns the member's report, or its last one if it does not respond.
// Offloads are probed only if sender is not nil.
func (s *Survey) probePath(ctx context.Context, self doctor.Host, to cluster.Member, sender *probe.Sender) (doctor.Path, doctor.Host) {
	w := doctor.Path{From: self.Name, To: to.Name, NoRelay: s.lacksRelay(to)}
	from := s.cluster.Self().LocalAddr().Addr()
	w.Control, w.Pings = s.approach(ctx, from, to)

	t := prober{s: s, path: &w, self: self, to: to, vtep: s.vtep(), sender: sender, events: make(chan watchEvent), intact: map[probe.Offload]int{}}
	rand.Read(t.token[:])
	watching, cancel := context.WithTimeout(ctx, watchTime)
	defer cancel()

	if w.Control != doctor.Answered { // an existing connection still works if the firewall blocks only new ones
		timeout := callTime
		if to.DialOut && to.Alive() {
			timeout = 2 * callTime // the way may lead through a manager
		} else if !w.Pings {
			timeout = roundTime // the host is probably off
		}
		dead := time.AfterFunc(timeout, cancel)
		t.alive = func() { dead.Stop() }
	}

	req := watchRequest{t.token, self}
	if to.IsWorker() {
		req.Caller = self.ForWorker()
	}

	r, err := streamWatch.Open(watching, s.peers, to.ID, req)
	if to.IsWorker() {
		err = untrusted.Error(err)
	}

	if to.DialOut && (err == nil || errdefs.IsPermissionDenied(err) || errdefs.IsResourceExhausted(err)) {
		w.Control, w.Pings = doctor.Answered, false
	}

	switch {
	case err == nil:
		defer r.Close()
		go t.listen(watching, r)
		t.run(watching)
	case w.Control == doctor.Answered && errdefs.IsPermissionDenied(err):
		said, _ := errors.AsType[transport.Refusal](err)
		w.Refused, w.Clone = whyRefused(err, s.cluster.Self(), to), said.Copy
	case w.Control == doctor.Answered:
		w.WatchError = err.Error()

		// The TLS handshake may exceed the path MTU. It then times out here, or the other end gives up first and hangs up.
		if errdefs.IsUnavailable(err) || errors.Is(err, context.DeadlineExceeded) {
			w.MTU = min(self.MTU, to.MTU)
			w.PathMTU = searchMTU(w.MTU, func(sizes []int) []int { return ping(ctx, from, to.Addr.Addr(), sizes) })
		}
	}

	if t.peer.Responded {
		s.remember(t.peer)
		return w, t.peer
	}
	return w, s.recall(identity(to.Node))
}

// whyRefused returns the reason for which a member rejects this host, without the call that met it and the error's classes.
func whyRefused(err error, self cluster.Node, by cluster.Member) string {
	said, ok := errors.AsType[transport.Refusal](err)
	if !ok {
		return err.Error()
	}

	reason := strings.ReplaceAll(said.Reason, "node "+string(self.ID), self.Name)
	if by.IsWorker() {
		return untrusted.Quote(reason)
	}
	return reason
}

// approach tries a member's control port, and pings the member if that fails. The address of a host that only dials out may be
// any other machine's here, so nothing is sent to it: only its own connection and its tunnel can answer.
func (s *Survey) approach(ctx context.Context, from netip.Addr, to cluster.Member) (c doctor.Contact, pings bool) {
	if to.DialOut {
		tunnel, has := s.tunnels.Paths()[to.ID]
		return doctor.Silent, has && !tunnel.Down
	}

	pinged := make(chan bool, 1)
	go func() { pinged <- len(ping(ctx, from, to.Addr.Addr(), []int{0})) > 0 }()

	c = contact(ctx, from, to.Addr)
	return c, c != doctor.Answered && <-pinged
}

func (s *Survey) remember(h doctor.Host) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.known[h.Name] = h
}

// recall returns the last report of a host that does not respond now, or h if there is none.
func (s *Survey) recall(h doctor.Host) doctor.Host {
	s.mu.Lock()
	defer s.mu.Unlock()
	if known, ok := s.known[h.Name]; ok && known.Addr == h.Addr {
		known.Responded, known.ClockOffset, known.NoLeader, known.NoTunnel, known.Fault = false, 0, false, "", ""
		known.Worker = h.Worker
		return known
	}
	return h
}

// prober holds the state of the probes on one path.
type prober struct {
	s      *Survey
	path   *doctor.Path
	self   doctor.Host
	to     cluster.Member
	token  probe.Token
	events chan watchEvent
	peer   doctor.Host
	alive  func() // called when the peer first responds; may be nil

	vtep   vtep
	sender *probe.Sender
	intact map[probe.Offload]int // number of VXLAN probes that the peer accepted
}

// listen forwards the peer's events until the stream ends.
func (t *prober) listen(ctx context.Context, r io.Reader) {
	defer close(t.events)
	from := json.NewDecoder(io.LimitReader(r, maxAnswer))
	for {
		var n watchEvent
		if from.Decode(&n) != nil {
			return
		}
		select {
		case t.events <- n:
		case <-ctx.Done():
			return
		}
	}
}

// run sends probes until every kind has arrived or the rounds are used up.
func (t *prober) run(ctx context.Context) {
	asked := t.s.now()
	hello, ok := <-t.events
	if !ok || hello.Host == nil {
		t.path.WatchError = "no response in time"
		return
	}

	if t.alive != nil {
		t.alive()
	}

	t.peer = *hello.Host
	if t.to.IsWorker() {
		t.peer, hello.WatchError = t.peer.FromWorker(identity(t.to.Node)), untrusted.Quote(hello.WatchError)
	}
	t.peer.Responded = true
	t.peer.ClockOffset = hello.Time.Sub(asked.Add(t.s.now().Sub(asked) / 2))

	w := t.path
	t.plan(hello)
	t.exchange(ctx)

	switch {
	case !w.Tunnel.Accepted || ctx.Err() != nil:
	case w.PathMTU < w.MTU:
		w.PathMTU = searchMTU(w.MTU, t.trySizes(ctx))
	case hello.Offloads && t.sender != nil && !w.Inside: // the card sees nothing of what WireGuard carries
		t.checkOffloads(ctx)
	}

	if w.Inside {
		toUnderlay(w, t.to.DataPath.Is6())
		t.checkJumboFrames(ctx)
	}
}

// ethernetMTU is the size above which packets are jumbo frames.
const ethernetMTU = 1500

// checkJumboFrames lowers the measured size if jumbo frames have arrived only in fragments. WireGuard lets routers split its packets,
// which probes inside the tunnel cannot see. Pings can, if the peer answers them.
func (t *prober) checkJumboFrames(ctx context.Context) {
	w := t.path
	if w.PathMTU <= ethernetMTU || t.to.DialOut {
		return
	}

	from := t.s.cluster.Self().LocalDataPath()
	trySizes := func(sizes []int) []int { return ping(ctx, from, t.to.DataPath, sizes) }
	onlySmallArrives := slices.Equal(trySizes([]int{0, w.PathMTU}), []int{0})
	if !onlySmallArrives {
		return
	}
	if size := searchMTU(w.PathMTU, trySizes); size >= api.MinWorkerMTU { // a smaller limit is a firewall's, for pings alone
		w.Fragments = size < w.PathMTU
		w.PathMTU = size
	}
}

// plan decides which probes to send.
func (t *prober) plan(hello watchEvent) {
	w := t.path
	w.MTU, w.WatchError = min(t.self.MTU, t.peer.MTU), hello.WatchError
	w.Gossip.Tried = !t.self.DialOut && !t.to.DialOut // theirs travels in the connections
	t.measure()

	hosts := !t.self.Witness && !t.peer.Witness && t.peer.DataPath.IsValid()
	w.Switching = hosts && t.vtep.encrypted != t.peer.Encrypted
	w.PlainRefused = hosts && (t.s.tunnels.Refuses(t.self.DataPath.Addr()) || t.s.tunnels.Refuses(t.peer.DataPath.Addr()))
	w.Tunnel.Tried = hosts && hello.WatchError == "" && !w.Switching && !w.PlainRefused && (t.vtep.encrypted || !t.to.DialOut)
	w.Knock.Tried = w.WireGuard && hello.Door && !t.to.DialOut

	w.Inside = w.Tunnel.Tried && t.vtep.encrypted
	if inner := t.s.tunnels.TunnelMTU(); w.Inside {
		w.MTU = inner
	} else if inner > 0 { // --data-path-mtu holds in clear too
		w.MTU = min(w.MTU, inner+paths.Overhead)
	}
}

// exchange sends the probes in rounds. A tunnel whose port is open gets the time for a handshake.
func (t *prober) exchange(ctx context.Context) {
	w := t.path
	tunnelDone := func() bool { return !w.Tunnel.Tried || w.Tunnel.Accepted && w.PathMTU >= w.MTU }
	troubled := func() bool { return w.Troubled(t.self, t.peer) }
	done := func() bool { return (!w.Gossip.Tried || w.Gossip.Accepted) && tunnelDone() && !troubled() }

	for i := 0; !done() && ctx.Err() == nil && (i < rounds || i < handshakeRounds && troubled() && w.Knock.Accepted); i++ {
		if w.Gossip.Tried && !w.Gossip.Accepted {
			err := t.s.peers.SendProbe(t.to.ID, transport.ProbeToken(t.token))
			w.Gossip.BlockedOut = errors.Is(err, unix.EPERM)
		}
		if w.Knock.Tried && !w.Knock.Accepted {
			t.knock()
		}
		if !tunnelDone() {
			t.send([]int{0, w.MTU})
		}

		t.await(ctx, roundTime, done)
		t.measure()
	}
}

func (t *prober) send(sizes []int) {
	to := netip.AddrPortFrom(t.s.tunnels.VTEP(t.to.Node), t.peer.DataPath.Port())
	t.path.Tunnel.BlockedOut = t.vtep.send(to, t.token, sizes)
}

// await processes the peer's events until enough reports true or d has passed.
func (t *prober) await(ctx context.Context, d time.Duration, enough func() bool) {
	over := time.NewTimer(d)
	defer over.Stop()

	for !enough() {
		select {
		case n, ok := <-t.events:
			if !ok {
				return
			}
			t.record(n)
		case <-over.C:
			return
		case <-ctx.Done():
			return
		}
	}
}

func (t *prober) record(n watchEvent) {
	w := t.path
	w.Gossip.Accepted = w.Gossip.Accepted || n.Gossip
	w.Tunnel.RPFiltered = w.Tunnel.RPFiltered || n.RPFiltered
	w.Knock.RPFiltered = w.Knock.Tried && w.Tunnel.RPFiltered
	if a := n.Knock; a != nil {
		w.Knock.Arrived, w.Knock.Accepted = true, w.Knock.Accepted || a.Accepted
	}

	if a := n.Tunnel; a != nil && a.Accepted {
		w.Tunnel.Accepted, w.PathMTU = true, max(w.PathMTU, a.Size)
		t.intact[a.Offload]++
	} else if a != nil {
		w.Tunnel.Arrived, w.Tunnel.Source = true, a.From.WithZone("")
	}
}

// trySizes returns a function for searchMTU that sends VXLAN probes and returns the largest size that arrived.
func (t *prober) trySizes(ctx context.Context) func(sizes []int) []int {
	return func(sizes []int) []int {
		t.path.PathMTU = 0
		for i := 0; i < rounds && t.path.PathMTU < slices.Min(sizes) && ctx.Err() == nil; i++ { // a busy host reports late
			t.send(sizes)
			t.await(ctx, roundTime, func() bool { return t.path.PathMTU == slices.Max(sizes) })
		}
		return []int{t.path.PathMTU}
	}
}

// searchMTU returns the size of the largest packet that arrives, or 0 if none does. Each step tries a batch of sizes
// and narrows the range. It needs no ICMP errors, so it also finds MTU black holes.
func searchMTU(mtu int, trySizes func(sizes []int) []int) int {
	low, high := 0, mtu+1 // low arrived, high did not
	for high-low > 1 {
		step := max(1, (high-low+probe.MaxPackets-1)/probe.MaxPackets)
		var sizes []int
		for size := high - 1; size > low && len(sizes) < probe.MaxPackets; size -= step {
			sizes = append(sizes, size)
		}
		came := slices.Max(append(trySizes(sizes), low))
		if came == low && low == 0 {
			return 0
		}
		low, high = came, min(high, came+step)
	}
	return low
}

// contact tries a TCP connection, from the given address if it is valid. The kernel accepts even if the daemon is busy.
func contact(ctx context.Context, from netip.Addr, to netip.AddrPort) doctor.Contact {
	return contactFrom(ctx, netip.AddrPortFrom(from, 0), to)
}

func contactFrom(ctx context.Context, from, to netip.AddrPort) doctor.Contact {
	d := net.Dialer{Timeout: callTime}
	if from.IsValid() {
		d.LocalAddr = net.TCPAddrFromAddrPort(from)
	}

	c, err := d.DialContext(ctx, "tcp", to.String())
	if err != nil {
		return contactOf(err)
	}
	c.Close()
	return doctor.Answered
}

// contactOf classifies a failure to connect.
func contactOf(err error) doctor.Contact {
	switch {
	case errors.Is(err, unix.ECONNREFUSED):
		return doctor.Closed
	case errors.Is(err, unix.EHOSTUNREACH), errors.Is(err, unix.ENETUNREACH):
		return doctor.Unreachable
	}
	return doctor.Silent
}
