package liveness

import (
	"time"

	"github.com/minictl/minictl/cluster/data/node"
)

const (
	// BusyLimit is how long a member may be busy without one authenticated answer.
	BusyLimit = time.Minute
	// GossipGrace is how long gossip has to find a daemon that answers at a member's port. After that it is taken for another cluster's.
	GossipGrace = 5 * time.Second
	// SilenceGrace is how long a host without a daemon may be silent. It tolerates packet loss but is shorter than a reboot.
	SilenceGrace = 3 * time.Second

	// startGrace replaces GossipGrace for a daemon that was away. Its start may be slow.
	startGrace = time.Minute
	// dropGrace is how long the connections to a daemon that hangs are kept. New ones from all members would only make it busier.
	dropGrace = 5 * time.Second
)

// answer is the result of a probe.
type answer int

const (
	notAsked answer = iota
	silence
	kernel   // the host refuses the connection, or accepts it for a daemon that hangs
	stranger // a daemon that has time, and is not this member in this epoch
	daemon   // some daemon, however slowly
	member   // this member's daemon, authenticated
)

// evidence is what is known of a member at one moment.
type evidence struct {
	offline bool // this host's own port is closed
	listed  bool // by gossip
	answer  answer
	dialOut bool
	Detour  // if dialOut

	failoverDelay time.Duration
}

// Detour is what is known of a dial-out host, whose kernel cannot be asked to refuse a connection.
type Detour struct {
	TooEarly bool // it has had no time to call this host
	HungUp   bool // it has just closed its link, as it does when only its daemon stops
	Tunnel   bool // this host pings it through a tunnel
	Pong     bool // and it answers
}

// onlyHost reports whether the member's host answers without its daemon.
func (e evidence) onlyHost() bool {
	switch {
	case e.answer != silence || !e.dialOut:
		return e.answer == kernel
	case e.TooEarly:
		return true
	case e.Tunnel:
		return e.Pong
	}
	return e.HungUp
}

// verdict is a member's state, and as much of its past as the next verdict depends on.
type verdict struct {
	state   node.State
	final   bool // it is down, and only its daemon can change that: the host may have rebooted
	awaited bool // it is down, but not yet for the failover delay
	drop    bool // its connections are to be closed now

	since     time.Time // when it came into this state, or its host last answered without a daemon
	lost      time.Time // when it ceased to be alive; zero once its connections are closed
	restarted bool      // its host has answered without a daemon
	misses    int       // probes in a row that met silence
}

// next returns the verdict after new evidence. It is the only place that decides a member's state.
func (v verdict) next(e evidence, now time.Time) verdict {
	switch {
	case !e.offline && (e.listed || e.answer == member):
		return verdict{state: node.Up, since: now}
	case v.state.Alive():
		return v.unlisted(e, now)
	case v.final || e.answer == notAsked:
		v.awaited = v.awaited && now.Sub(v.since) < e.failoverDelay
		return v
	}

	v = v.probed(e, now)
	if v.final {
		v.awaited = v.state != node.Down && e.answer == silence && now.Sub(v.since) < e.failoverDelay
		v.state = node.Down
	}

	// Any member can gossip, and must not cut raft's connections that way. So a daemon that answers keeps them.
	v.drop = !v.lost.IsZero() && e.answer < stranger && (!e.onlyHost() || now.Sub(v.lost) >= dropGrace)
	if v.drop {
		v.lost = time.Time{}
	}
	return v
}

// unlisted judges a member that was alive and has not proved so again. A busy daemon misses gossip's probes like a dead one.
func (v verdict) unlisted(e evidence, now time.Time) verdict {
	switch {
	case e.offline:
		return verdict{state: node.DaemonDown, since: now}
	case e.answer != notAsked && e.answer != daemon:
	case v.state == node.Up:
		return verdict{state: node.Busy, since: now}
	case now.Sub(v.since) < BusyLimit:
		return v
	}
	return verdict{state: node.DaemonDown, since: now, lost: now}
}

// probed judges the host of a member that is not alive.
//
// A daemon that answers is never given up at once: gossip's verdict takes seconds, and may be on the daemon before this one.
func (v verdict) probed(e evidence, now time.Time) verdict {
	waited := now.Sub(v.since)
	switch {
	case e.onlyHost():
		v.since, v.restarted, v.misses = now, true, 0
		v.final = v.state == node.Down
	case e.answer == silence:
		v.misses++ // a busy host may answer late once
		v.final = v.misses > 1 && (!v.restarted || waited >= SilenceGrace)
	default:
		v.misses = 0
		v.final = waited >= startGrace || !v.restarted && waited >= GossipGrace
	}
	return v
}
