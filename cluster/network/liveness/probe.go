package liveness

import (
	"context"
	"errors"
	"syscall"
	"time"

	"github.com/minictl/minictl/cluster/data/node"
	"github.com/minictl/minictl/cluster/network/gossip"
	"github.com/minictl/minictl/cluster/network/transport"
)

// A ping goes over the kept connection, which two members hold open between them, and so proves who answers. A probe
// opens a new connection to the member's port, and authenticates nobody. The answers, from weakest to strongest, are:
// silence, kernel (only the host's kernel), stranger (another daemon), daemon (an unidentified one), and member.

// How long a ping on the kept connection may take before the port is probed, which costs a connection.
const (
	firstPing     = 50 * time.Millisecond   // adds to each failover
	firstPingSlow = 1500 * time.Millisecond // for slowMemory after any member was too slow for that
	laterPing     = 2500 * time.Millisecond
	slowMemory    = time.Minute
)

const (
	// kernelPatience is how long a live member's kernel may take to accept a connection. It adds to each failover.
	kernelPatience = 100 * time.Millisecond
	// daemonPatience is how long a daemon may take to answer before it counts as hung, and not as busy.
	daemonPatience = 5 * time.Second
	// probeTimeout replaces both once a member is not alive. A daemon that answers within it is not overloaded.
	probeTimeout = 500 * time.Millisecond
)

// pause returns the time from a verdict to the next probe.
func pause(was, v verdict) time.Duration {
	switch {
	case v.state == node.Up:
		return 2 * time.Second
	case v.state == node.Busy:
		return time.Second
	case v.awaited: // the member is down, so there is no failure left to confirm
		return probeTimeout
	case v.final: // the member may be gone for good
		return 2 * time.Second
	case was.state.Alive() || v.misses == 1: // confirm a new failure, or a first unanswered probe, at once
		return 0
	}
	return probeTimeout
}

// gather collects the evidence on a member that gossip does not list. first is set right after gossip has given it up.
func (m *Monitor) gather(ctx context.Context, n node.Node, alive, first bool) evidence {
	e := evidence{dialOut: n.DialOut}
	if alive {
		e.answer = m.askDaemon(ctx, n.ID, first)
	} else {
		err := m.net.Probe(ctx, n.ID, probeTimeout, probeTimeout)
		e.answer, e.portClosed = answerOf(err), errors.Is(err, syscall.ECONNREFUSED)
	}

	if n.DialOut { // the member accepts no connections, so other signs must show whether its host is up
		e.Detour = m.net.Detour(n.ID)
	}
	return e
}

// askDaemon looks for a sign of life, the cheapest first.
func (m *Monitor) askDaemon(ctx context.Context, id node.ID, first bool) answer {
	began := time.Now()
	a := m.reach(ctx, id, first)
	if first || a < daemon || time.Since(began) >= probeTimeout {
		return a
	}

	// The daemon answered quickly, so make it prove that it is this member, in this epoch. The exchange also makes the
	// daemon refute gossip's report of its death.
	began = time.Now()
	switch err := m.net.Exchange(ctx, id); {
	case err == nil:
		return member
	case a != member && time.Since(began) < gossip.StreamTimeout: // the exchange failed before its timeout: a refusal
		return stranger
	}
	return a
}

// reach pings a member on the kept connection, and probes its port if there is none or it stays silent.
func (m *Monitor) reach(ctx context.Context, id node.ID, first bool) answer {
	began, patience := time.Now(), laterPing
	if first {
		patience = firstPing
		if m.slow.Lasts() {
			patience = firstPingSlow
		}
	}

	ping, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	if m.net.Ping(ping, id) == nil {
		return member
	}

	// The answer to a ping may be queued behind other data. If the ping has timed out, any bytes that have arrived
	// since, before or during the probe, show that the daemon runs.
	a, late := silence, ping.Err() != nil
	if !late || !m.net.Heard(id).After(began) {
		a = answerOf(m.net.Probe(ctx, id, m.net.ScaleTimeoutFor(id, kernelPatience), daemonPatience))
	}
	if late && m.net.Heard(id).After(began) {
		a = daemon
	}

	if late && a == daemon {
		m.slow.Begin(slowMemory)
	}
	return a
}

// answerOf translates the result of transport.Probe.
func answerOf(err error) answer {
	switch {
	case err == nil:
		return daemon
	case errors.Is(err, syscall.ECONNREFUSED), errors.Is(err, transport.ErrHung):
		return kernel
	}
	return silence
}
