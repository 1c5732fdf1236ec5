package departures

import (
	"cmp"
	"net/netip"
	"slices"
	"time"

	"github.com/minictl/minictl/cluster"
	"github.com/minictl/minictl/cmd/internal/host/state"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/netdriver/tcpabort"
)

// closeGrace delays aborting the connections to a container that has exited. Its last packets can still arrive, and one
// search for connections covers all containers that exit together.
const closeGrace = time.Second

// retryPauses are the delays before repeating a search for connections that has failed in some sandbox.
var retryPauses = []time.Duration{time.Second, 10 * time.Second, time.Minute}

// notifyPauses are the delays before telling a peer that has returned about its aborted connections. The peer is told
// several times, because its host may not forward packets yet.
var notifyPauses = []time.Duration{time.Second, 3 * time.Second, 10 * time.Second, 30 * time.Second}

// peer is an endpoint that local containers may have connections with.
type peer struct {
	tcpabort.Peer
	Owner   cluster.NodeID
	Replica string `json:",omitempty"` // see replicaOf

	Awaited bool      `json:",omitempty"` // its host was seen down, within the failover delay
	Deleted bool      `json:",omitempty"` // it has no record any more
	AbortAt time.Time `json:",omitzero"`  // zero unless it seems to be gone
	Retries int       `json:",omitempty"` // of the search for its connections
	Gone    bool      `json:",omitempty"` // its connections have been aborted

	Aborted  map[string][]tcpabort.Connection `json:",omitempty"` // by sandbox; the peer may not know yet
	NotifyAt time.Time                        `json:",omitzero"`
	Notices  int                              `json:",omitempty"` // sent since its return
}

// peers holds the peers on one network, by endpoint ID.
type peers map[string]*peer

// observation is the state of a network.
type observation struct {
	records       []cluster.Owned
	changed       time.Time // containers that are new in records started no earlier than this
	failoverDelay time.Duration
	isUp          map[cluster.NodeID]bool // the hosts whose daemons answer, and whose records are thus complete
	// virtual returns the service addresses that load balancing may translate to an endpoint's address.
	virtual func(cluster.Record) []netip.Addr
}

// replicaOf returns "SERVICE_ID.PLACE" for a replica's endpoint, and otherwise "". PLACE is the slot number, or the
// node ID in a global service. A task and its replacement have the same value.
func replicaOf(r cluster.Record) string {
	if r.ServiceID() == "" {
		return ""
	}
	return r.ServiceID() + "." + object.PlaceOf(r.Name)
}

// observe decides when each peer's connections are aborted. A record is Awaited while its host is down and the failover
// delay, the time that a stalled host gets to come back, has not passed. After that it is no longer Alive.
func (ps peers) observe(o observation) {
	records := map[string]cluster.Owned{}
	holders := map[netip.Addr]cluster.Owned{}
	isServed := map[string]bool{} // by replicaOf: an endpoint on a live host takes the replica's connections
	for _, r := range o.records {
		records[r.ID] = r
		if r.Alive && !r.Awaited {
			ps.add(r, o)
			holders[r.Address] = r
			holders[r.Address6] = r
			// Service is set only while a replica is ready. Other containers never have it, so isServed[""] is false.
			isServed[replicaOf(r.Record)] = isServed[replicaOf(r.Record)] || r.Service != nil
		}
	}

	for id, p := range ps {
		r, exists := records[id]
		p.Deleted = !exists
		if r.Alive && !r.Awaited || p.Gone {
			continue
		}

		for _, address := range p.Addresses {
			if successor, isReused := holders[address]; isReused {
				p.noteSuccessor(successor, o.changed)
			}
		}
		switch {
		case p.Deleted && o.isUp[p.Owner]: // its host has removed the endpoint
			p.abortBy(o.changed.Add(closeGrace))
		case !p.Reused.IsZero(), isServed[p.Replica]: // it has been replaced
			p.abortBy(o.changed)
		case r.Awaited: // its host is down, but may only have stalled
			p.Awaited = true
		case p.Awaited: // the failover delay is over
			p.abortBy(o.changed)
		default: // this daemon has not seen its host fall silent
			p.abortBy(o.changed.Add(o.failoverDelay))
		}
	}
}

// add records an endpoint of a live host, and cancels any pending abort of its connections.
func (ps peers) add(r cluster.Owned, o observation) {
	p := cmp.Or(ps[r.ID], &peer{})
	ps[r.ID] = p
	// The peer has returned after some of its connections were aborted here, and must be told about them.
	if (p.Gone || p.Retries > 0) && len(p.Aborted) > 0 {
		p.Notices = 0
		p.NotifyAt = o.changed.Add(notifyPauses[0])
	}

	// The service may be removed before its replica, so virtual IPs are never dropped from the list.
	virtual := slices.Concat(p.Virtual, o.virtual(r.Record))
	slices.SortFunc(virtual, netip.Addr.Compare)
	p.Peer = tcpabort.Peer{Addresses: state.Addrs(r.Addresses()), Virtual: slices.Compact(virtual)}
	p.Owner = r.Owner
	p.Replica = cmp.Or(replicaOf(r.Record), p.Replica)
	p.Awaited = false
	p.Gone = false
	p.Retries = 0
	p.AbortAt = time.Time{}
}

// noteSuccessor records the earliest time at which another container may have had connections at the peer's address. A
// successor on another host is unreachable until this daemon learns of it. A successor on the peer's host is reachable
// from its creation, even while this daemon is down.
//
// The time is kept in p.Reused. Later connections belong to the successor, and are not aborted.
func (p *peer) noteSuccessor(successor cluster.Owned, learned time.Time) {
	p.Reused = earliest(p.Reused, learned)
	if successor.Owner == p.Owner && successor.Created != 0 {
		p.Reused = earliest(p.Reused, time.UnixMilli(successor.Created))
	}
}

func (p *peer) abortBy(deadline time.Time) { p.AbortAt = earliest(p.AbortAt, deadline) }

// noteAborted records which of a sandbox's aborted connections went to the peer.
func (p *peer) noteAborted(sandbox string, aborted []tcpabort.Connection) {
	for _, c := range aborted {
		if !slices.Contains(p.Addresses, c.Remote.Addr()) {
			continue
		}
		if p.Aborted == nil {
			p.Aborted = map[string][]tcpabort.Connection{}
		}
		p.Aborted[sandbox] = append(p.Aborted[sandbox], c)
	}
}

// noteSearched ends the search for the peer's connections, or schedules another.
func (p *peer) noteSearched(isComplete bool, now time.Time) {
	if isComplete || p.Retries >= len(retryPauses) {
		p.Gone = true
		p.AbortAt = time.Time{}
		return
	}
	p.AbortAt = now.Add(retryPauses[p.Retries])
	p.Retries++
}

// noteNotified schedules the next notice, if any.
func (p *peer) noteNotified(now time.Time) {
	p.Notices++
	p.NotifyAt = time.Time{}
	switch {
	case p.Gone: // its next return starts over
	case p.Notices < len(notifyPauses):
		p.NotifyAt = now.Add(notifyPauses[p.Notices])
	default:
		p.Aborted = nil
	}
}

// earliest returns the earlier of two times, where the zero time is never.
func earliest(a, b time.Time) time.Time {
	if a.IsZero() || !b.IsZero() && b.Before(a) {
		return b
	}
	return a
}

func isDue(at, now time.Time) bool { return !at.IsZero() && !at.After(now) }
