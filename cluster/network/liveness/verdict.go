package liveness

import (
	"time"

	"github.com/minictl/minictl/cluster/data/node"
)

const (
	// BusyLimit is how long a member may be busy without one authenticated answer.
	BusyLimit = time.Minute
	// GossipGrace is how long gossip has to list a daemon that answers at a member's port. After that, the daemon is
	// assumed to belong to another cluster.
	GossipGrace = 5 * time.Second

	// startGrace replaces GossipGrace for a daemon that was away. Its start may be slow.
	startGrace = time.Minute
	// dropGrace is how long the connections to a hung daemon stay open. If all members reconnected, the daemon would
	// only get busier.
	dropGrace = 5 * time.Second
	// otherProtocolTTL is how long a handshake with a daemon of another protocol counts. Gossip's retries, and those of a dial-out
	// host's link, repeat the handshake sooner.
	otherProtocolTTL = 12 * time.Second
)

// answer is the result of a probe.
type answer int

const (
	notAsked answer = iota
	silence
	kernel   // the host refuses the connection, or accepts it for a daemon that hangs
	stranger // a responsive daemon that is not this member, or that a `cluster recover` has split off
	daemon   // an unidentified daemon, which may be slow
	member   // this member's daemon, authenticated
)

// evidence holds the observations of a member at one moment.
type evidence struct {
	offline bool // this host's own port is closed
	listed  bool // gossip lists the member as alive
	answer  answer
	// otherProtocol is set if the member's daemon has lately shown, authenticated, that it has another protocol.
	otherProtocol bool
	portClosed    bool // the host has refused the probe's connection
	dialOut       bool
	Detour        // if dialOut

	failoverDelay time.Duration // how long to wait for a silent member before its containers are replaced
}

// Detour holds the observations of a dial-out member. Such a host accepts no connections, so a probe of its port cannot
// tell a stopped daemon from a dead host.
type Detour struct {
	TooEarly bool // the member has not had time to connect to this host
	HungUp   bool // the member has just closed its connection to this host, as it does when only its daemon stops
	Tunnel   bool // this host pings the member through a tunnel
	Pong     bool // the member answers these pings
}

// onlyHost reports whether the member's host answers without a daemon that this host can talk to.
func (e evidence) onlyHost() bool {
	switch {
	case e.otherProtocol: // a dial-out member's link is refused, so its silence means nothing
		return e.answer != silence || e.dialOut
	case e.answer != silence || !e.dialOut:
		return e.answer == kernel
	case e.TooEarly: // silence proves nothing yet, so assume that the host is up
		return true
	case e.Tunnel:
		return e.Pong
	}
	return e.HungUp
}

// verdict is a member's state, and as much of its past as the next verdict depends on.
type verdict struct {
	state   node.State
	final   bool // probes have confirmed that the member is down
	awaited bool // the member is down, but not yet for the failover delay
	drop    bool // its connections are to be closed now
	// daemonWasDown is set if the member is down, and its daemon was away before its host fell silent.
	daemonWasDown bool

	since     time.Time // when the member entered this state, or its host last answered without a daemon
	lost      time.Time // when the member stopped being alive; zero once its connections are closed
	restarted bool      // its host has answered without a daemon
	misses    int       // consecutive unanswered probes
}

// mayReturnWithoutDaemon reports whether a member that is down is back once its kernel answers. A host that had a daemon, and
// answers without one after the failover delay, has rebooted or been reinstalled, or another machine has its address.
func (v verdict) mayReturnWithoutDaemon() bool { return v.awaited || v.daemonWasDown }

// next returns the verdict after new evidence. It is the only place that decides a member's state.
func (v verdict) next(e evidence, now time.Time) verdict {
	switch {
	case !e.offline && (e.listed || e.answer == member):
		return verdict{state: node.Up, since: now}
	case v.state.Alive():
		return v.unlisted(e, now)
	case e.otherProtocol && e.onlyHost(): // even if it was down: an authenticated daemon proves that this is the member's host
		return verdict{state: node.DaemonDown, since: now, restarted: true, drop: !v.lost.IsZero()}
	case v.mayReturnWithoutDaemon():
		return v.afterSilence(e, now)
	case v.final || e.answer == notAsked:
		return v
	}

	v = v.probed(e, now)
	if v.final {
		// The failover delay is only for a member that goes down now, and by silence: its host may merely have stalled.
		hasFallenSilent := v.state != node.Down && e.answer == silence
		v.awaited = hasFallenSilent && now.Sub(v.since) < e.failoverDelay
		v.daemonWasDown = hasFallenSilent && v.restarted
		v.state = node.Down
	}

	// Keep the connections to a daemon that answers. Otherwise any member could cut raft's connections by gossiping
	// that the daemon is dead.
	noDaemonAnswers := e.answer < stranger
	v.drop = !v.lost.IsZero() && noDaemonAnswers && (!e.onlyHost() || now.Sub(v.lost) >= dropGrace)
	if v.drop {
		v.lost = time.Time{}
	}
	return v
}

// unlisted returns the verdict for a member that was alive, but that gossip no longer lists. A busy daemon misses
// gossip's probes like a dead one, so the member first counts as Busy, for up to BusyLimit.
func (v verdict) unlisted(e evidence, now time.Time) verdict {
	switch {
	case e.offline:
		return verdict{state: node.DaemonDown, since: now}
	case e.otherProtocol, e.answer != notAsked && e.answer != daemon:
		// The probe found no daemon that could be this member's, so the member is not merely busy.
	case v.state == node.Up:
		return verdict{state: node.Busy, since: now}
	case now.Sub(v.since) < BusyLimit:
		return v
	}
	return verdict{state: node.DaemonDown, since: now, lost: now}
}

// afterSilence returns the verdict for a member that may return without its daemon. Its host may have rebooted, so package
// endpointsync keeps its records a last resort until the daemon confirms them.
func (v verdict) afterSilence(e evidence, now time.Time) verdict {
	if e.onlyHost() && !e.TooEarly {
		return verdict{state: node.DaemonDown, since: now, restarted: true}
	}

	delay := e.failoverDelay
	if e.answer >= stranger { // a daemon answers, and gossip needs time to find out whether it is this member's
		delay += GossipGrace
	}
	v.awaited = v.awaited && now.Sub(v.since) < delay
	return v
}

// probed judges the host of a member that is not alive.
//
// A daemon that answers always gets a grace period: gossip's verdict takes seconds, and may concern the daemon's
// previous run.
func (v verdict) probed(e evidence, now time.Time) verdict {
	waited := now.Sub(v.since)
	switch {
	case e.onlyHost():
		v.since, v.restarted, v.misses = now, true, 0
		v.final = v.state == node.Down // a host that was down may have rebooted, so it stays down
	case e.answer == silence:
		v.misses++ // a busy host may answer late once
		v.final = v.misses > 1
	default:
		v.misses = 0
		v.final = waited >= startGrace || !v.restarted && waited >= GossipGrace
	}
	return v
}
