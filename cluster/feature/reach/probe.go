package reach

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/netip"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/minictl/minictl/cluster/network/transport"
)

const (
	// probeTimeout bounds a probe. It outlasts two lost SYNs, and lets a join fail within five seconds.
	probeTimeout = 3500 * time.Millisecond
	// natSilenceLimit ends an unanswered probe early for a host behind NAT, since most routers silently drop packets to
	// unforwarded ports. It counts the pauses between packets, not wall time, so a manager's stall does not count. The
	// value is the sum of the first three pauses.
	natSilenceLimit = (1 + 2 + 4) * firstResend
	// firstResend is the pause after the first packet. It doubles, so that a probe has six packets at most.
	firstResend = 100 * time.Millisecond
)

// A stray is a probe of another address than the caller's own. One that fails keeps its slot for strayPenalty, so that a join
// token cannot turn a manager against third parties.
const (
	maxStrays    = 32
	strayPenalty = 30 * time.Second
)

// target is where a joining host may be.
type target struct {
	Addr   netip.AddrPort `json:"addr"`
	Seen   netip.Addr     `json:"seen"` // the source of its connection
	Secret secret         `json:"secret"`
}

// dialable rejects multicast and broadcast addresses. It allows a loopback or link-local address only if the caller has
// connected from such an address.
func (t target) dialable() bool {
	a := t.Addr.Addr()

	return a.IsGlobalUnicast() || a.IsLoopback() && t.Seen.IsLoopback() || a.IsLinkLocalUnicast() && t.Seen.IsLinkLocalUnicast()
}

// probe checks that the joining host answers a signed challenge at t, by TCP and by UDP. It gives up early if, after
// the duration silence, it has neither a TCP connection nor a UDP answer. The error completes "cannot reach HOST at".
func (c *Checker) probe(ctx context.Context, tr *transport.Transport, t target, silence time.Duration) (err error) {
	fail := func(protocol, why string) error {
		return fmt.Errorf("%s on %s port %d (%s)", t.Addr.Addr(), protocol, t.Addr.Port(), why)
	}
	if !t.dialable() {
		return fail("TCP", "no other host can use such an address")
	}

	var wg sync.WaitGroup
	defer wg.Wait()
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()

	if t.Addr.Addr() != t.Seen {
		release, ok := c.takeSlot(ctx)
		if !ok {
			return fail("TCP", "not tried, since too many joins have just failed: wait a minute")
		}
		defer func() { release(err != nil) }()
	}

	var connected atomic.Bool
	unanswered := func(waited time.Duration) {
		if waited >= silence && !connected.Load() {
			cancel()
		}
	}

	heard := make(chan bool, 1)
	wg.Go(func() { heard <- askByUDP(ctx, tr, t, unanswered) })

	if err := c.askByTCP(ctx, t, &connected); err != nil {
		return fail("TCP", reason(err))
	}
	if !<-heard {
		return fail("UDP", "no answer")
	}
	return nil
}

// takeSlot waits for one of the maxStrays slots, which limit the probes of addresses other than the caller's own.
func (c *Checker) takeSlot(ctx context.Context) (release func(failed bool), ok bool) {
	select {
	case c.slots <- struct{}{}:
	case <-ctx.Done():
		return nil, false
	}

	return func(failed bool) {
		if failed {
			time.AfterFunc(strayPenalty, func() { <-c.slots })
			return
		}
		<-c.slots
	}, true
}

var errStranger = errors.New("something else answers there")

func (c *Checker) askByTCP(ctx context.Context, t target, connected *atomic.Bool) error {
	conn, err := c.cfg.Network.Dial(ctx, c.cfg.Local.Self().LocalAddr().Addr(), t.Addr.String())
	if err != nil {
		return err
	}
	defer conn.Close()
	defer context.AfterFunc(ctx, func() { conn.Close() })()
	connected.Store(true)

	question, answer := t.Secret.challenge()
	got := make([]byte, probeSize())
	if _, err = conn.Write(question.Packet()); err == nil {
		_, err = io.ReadFull(conn, got)
	}

	switch {
	case err == nil && bytes.Equal(got, answer.Packet()):
		return nil
	case ctx.Err() != nil:
		return ctx.Err()
	}
	return errStranger
}

// askByUDP sends a challenge from the control port, which gossip will use too, until the answer arrives or ctx ends.
// After each pause it calls unanswered with the total of the pauses so far.
func askByUDP(ctx context.Context, tr *transport.Transport, t target, unanswered func(time.Duration)) bool {
	question, answer := t.Secret.challenge()
	heard := make(chan struct{})
	defer tr.HearProbes(answer, sync.OnceFunc(func() { close(heard) }))()

	for pause := firstResend; ; pause *= 2 {
		tr.Packets().WriteTo(question.Packet(), net.UDPAddrFromAddrPort(t.Addr)) // a failure is a lost packet

		select {
		case <-heard:
			return true
		case <-ctx.Done():
			return false
		case <-time.After(pause):
			unanswered(2*pause - firstResend) // the sum of the doubling pauses so far
		}
	}
}

// reason puts a failed connection into a few words.
func reason(err error) string {
	var errno syscall.Errno

	switch {
	case errors.As(err, &errno):
		return errno.Error()
	case errors.Is(err, errStranger), errors.Is(err, transport.ErrForeign), errors.Is(err, transport.ErrWorker):
		return errStranger.Error()
	}
	return "no answer"
}
