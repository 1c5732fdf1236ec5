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
	"time"

	"github.com/containerd/errdefs"
	"golang.org/x/sys/unix"

	"github.com/minictl/minictl/cluster"
	"github.com/minictl/minictl/cmd/internal/doctor"
	"github.com/minictl/minictl/netdriver/probe"
)

// A way is called closed only when nothing has come of so many packets, each given so much time: a busy host answers late.
const (
	rounds    = 5
	roundTime = 500 * time.Millisecond
	callTime  = 2500 * time.Millisecond // of a connection; the kernel repeats its first packet after one and three seconds
)

// way tries what a member can be reached by. It gives what that says of itself, too, or has said when it could be asked.
func (s *Survey) way(ctx context.Context, self doctor.Host, to cluster.Member) (doctor.Way, doctor.Host) {
	w := doctor.Way{From: self.Name, To: to.Name}
	pinged := make(chan bool, 1)
	go func() { pinged <- len(echoes(ctx, self.Addr.Addr(), to.Addr.Addr(), []int{0})) > 0 }()
	if w.Control = contact(ctx, self.Addr.Addr(), to.Addr); w.Control != doctor.Answered {
		w.Pings = <-pinged
	}

	t := trial{s: s, way: &w, self: self, to: to, news: make(chan news)}
	rand.Read(t.token[:])
	watching, cancel := context.WithTimeout(ctx, watchTime)
	defer cancel()

	if w.Control != doctor.Answered { // an older connection may still serve, where rules refuse new ones alone
		patience := callTime
		if !w.Pings {
			patience = roundTime // as a rule the host is off
		}
		dead := time.AfterFunc(patience, cancel)
		t.alive = func() { dead.Stop() }
	}

	r, err := s.cluster().Stream(watching, to.ID, streamWatch, watchRequest{t.token, self})
	switch {
	case err == nil:
		defer r.Close()
		go t.listen(watching, r)
		t.run(watching)
	case errdefs.IsNotImplemented(err):
		w.Old = true
	case w.Control == doctor.Answered && errdefs.IsPermissionDenied(err):
		w.Refused = err.Error()
	case w.Control == doctor.Answered:
		w.Blind = err.Error()
		if errors.Is(err, context.DeadlineExceeded) { // as when a certificate is too large for the way
			w.MTU = min(self.MTU, to.MTU)
			w.Carries = measure(w.MTU, func(sizes []int) []int { return echoes(ctx, self.Addr.Addr(), to.Addr.Addr(), sizes) })
		}
	}

	if t.there.Heard {
		s.remember(t.there)
		return w, t.there
	}
	return w, s.recall(identity(to.Node))
}

func (s *Survey) remember(h doctor.Host) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.known[h.Name] = h
}

// recall is what a host said when it was heard last.
func (s *Survey) recall(h doctor.Host) doctor.Host {
	s.mu.Lock()
	defer s.mu.Unlock()
	if known, ok := s.known[h.Name]; ok && known.Addr == h.Addr {
		known.Heard, known.Ahead, known.Undecided = false, 0, false
		return known
	}
	return h
}

// trial is the probe of one way.
type trial struct {
	s     *Survey
	way   *doctor.Way
	self  doctor.Host
	to    cluster.Member
	token probe.Token
	news  chan news
	there doctor.Host
	alive func() // called when the other end has said something; may be nil
}

// listen passes on what the other end tells, until it ends.
func (t *trial) listen(ctx context.Context, r io.Reader) {
	defer close(t.news)
	from := json.NewDecoder(io.LimitReader(r, maxAnswer))
	for {
		var n news
		if from.Decode(&n) != nil {
			return
		}
		select {
		case t.news <- n:
		case <-ctx.Done():
			return
		}
	}
}

// run sends until all has come, or enough of it has not.
func (t *trial) run(ctx context.Context) {
	asked := t.s.now()
	hello, ok := <-t.news
	if !ok || hello.Host == nil {
		t.way.Blind = "it has not answered in time"
		return
	}

	if t.alive != nil {
		t.alive()
	}

	t.there = *hello.Host
	t.there.Heard = true
	t.there.Ahead = hello.Time.Sub(asked.Add(t.s.now().Sub(asked) / 2))
	w := t.way
	w.MTU = min(t.self.MTU, t.there.MTU)
	w.Gossip.Tried, w.Blind = true, hello.Blind
	w.Tunnel.Tried = hello.Blind == "" && !t.self.Witness && !t.there.Witness && t.there.DataPath.IsValid()

	for range rounds {
		if !w.Gossip.Taken {
			err := t.s.cluster().SendProbe(t.to.ID, cluster.ProbeToken(t.token))
			w.Gossip.Held = errors.Is(err, unix.EPERM)
		}
		if w.Tunnel.Tried && (!w.Tunnel.Taken || w.Carries < w.MTU) {
			t.send([]int{0, w.MTU})
		}
		t.hear(ctx, roundTime, func() bool {
			return w.Gossip.Taken && (!w.Tunnel.Tried || w.Tunnel.Taken && w.Carries >= w.MTU)
		})
		if w.Gossip.Taken && (!w.Tunnel.Tried || w.Tunnel.Taken && w.Carries >= w.MTU) || ctx.Err() != nil {
			return
		}
	}

	if w.Tunnel.Taken {
		w.Carries = measure(w.MTU, t.come(ctx))
	}
}

func (t *trial) send(sizes []int) {
	left, err := probe.Send(t.self.DataPath.Addr(), t.there.DataPath, t.token, sizes)
	t.way.Tunnel.Held = err == nil && !slices.Contains(left, true)
}

// hear takes in what has come, for a time or until it is enough.
func (t *trial) hear(ctx context.Context, d time.Duration, enough func() bool) {
	over := time.NewTimer(d)
	defer over.Stop()

	for !enough() {
		select {
		case n, ok := <-t.news:
			if !ok {
				return
			}
			t.take(n)
		case <-over.C:
			return
		case <-ctx.Done():
			return
		}
	}
}

func (t *trial) take(n news) {
	w := t.way
	w.Gossip.Taken = w.Gossip.Taken || n.Gossip
	w.Tunnel.Astray = w.Tunnel.Astray || n.Astray
	if a := n.Tunnel; a != nil && a.Taken {
		w.Tunnel.Taken, w.Carries = true, max(w.Carries, a.Size)
	} else if a != nil {
		w.Tunnel.Arrived, w.Tunnel.Source = true, a.From
	}
}

// come sends packets of several sizes and gives those that have come.
func (t *trial) come(ctx context.Context) func(sizes []int) []int {
	return func(sizes []int) []int {
		t.way.Carries = 0
		t.send(sizes)
		t.hear(ctx, roundTime, func() bool { return t.way.Carries == slices.Max(sizes) })
		return []int{t.way.Carries}
	}
}

// measure finds the size of the largest packet that comes: first about, then exactly. 0: none does. Large packets alone are lost
// where something on the way is narrower than the hosts' links, and keeps silent about it.
func measure(mtu int, come func(sizes []int) []int) int {
	low, high := 0, mtu+1 // what came, and what did not
	for high-low > 1 {
		step := max(1, (high-low+probe.MaxPackets-1)/probe.MaxPackets)
		var sizes []int
		for size := high - 1; size > low && len(sizes) < probe.MaxPackets; size -= step {
			sizes = append(sizes, size)
		}
		came := slices.Max(append(come(sizes), low))
		if came == low && low == 0 {
			return 0
		}
		low, high = came, min(high, came+step)
	}
	return low
}

// contact calls a port, from an address of this host if one is given. The kernel answers for a daemon that is busy.
func contact(ctx context.Context, from netip.Addr, to netip.AddrPort) doctor.Contact {
	d := net.Dialer{Timeout: callTime}
	if from.IsValid() {
		d.LocalAddr = net.TCPAddrFromAddrPort(netip.AddrPortFrom(from, 0))
	}

	c, err := d.DialContext(ctx, "tcp", to.String())
	switch {
	case err == nil:
		c.Close()
		return doctor.Answered
	case errors.Is(err, unix.ECONNREFUSED):
		return doctor.Closed
	case errors.Is(err, unix.EHOSTUNREACH), errors.Is(err, unix.ENETUNREACH):
		return doctor.Unreachable
	}
	return doctor.Silent
}
