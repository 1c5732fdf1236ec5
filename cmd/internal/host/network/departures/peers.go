package departures

import (
	"cmp"
	"net/netip"
	"slices"
	"strings"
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

// notifyPauses are the delays before telling a peer that has returned about its aborted connections, and before probing the
// connections with a successor. Both are done several times, because the peer's host may not forward packets yet.
var notifyPauses = []time.Duration{time.Second, 3 * time.Second, 10 * time.Second, 30 * time.Second}

// hold says which connections with a peer are kept although its host has been silent for the failover delay.
type hold struct {
	Outgoing           bool `json:",omitempty"` // those to the peer, which is irreplaceable
	LocalIrreplaceable bool `json:",omitempty"` // those of this host's irreplaceable replicas
}

func (h hold) keepsAny() bool { return h != hold{} }

// peer is an endpoint that local containers may have connections with.
type peer struct {
	tcpabort.Peer
	Owner   cluster.NodeID
	Replica string `json:",omitempty"` // see replicaOf

	Awaited   bool      `json:",omitempty"` // its host was seen down, within the failover delay
	Deleted   bool      `json:",omitempty"` // it has no record any more
	Succeeded bool      `json:",omitempty"` // another endpoint has taken over an address, which is no longer among the peer's
	AbortAt   time.Time `json:",omitzero"`  // zero unless it seems to be gone
	Retries   int       `json:",omitempty"` // of the search for its connections
	Gone      bool      `json:",omitempty"` // its connections have been aborted, except as Hold says
	Hold      hold      `json:",omitzero"`

	Aborted     map[string][]tcpabort.Connection `json:",omitempty"` // by sandbox; the peer may not know yet
	IsSuccessor bool                             `json:",omitempty"` // connections to its addresses may be a predecessor's
	NotifyAt    time.Time                        `json:",omitzero"`
	Notices     int                              `json:",omitempty"` // sent since its return
}

// peers holds the peers on one network, by endpoint ID.
type peers map[string]*peer

// observation is the state of a network.
type observation struct {
	records       []cluster.Owned
	changed       time.Time // when the records changed
	failoverDelay time.Duration
	isUp          map[cluster.NodeID]bool // by member: its daemon answers, and its records are thus complete
	// mayBeCutOff is set if this host runs an irreplaceable replica, and at least half of the hosts seem to be down.
	mayBeCutOff bool
	// isIrreplaceable reports whether a service's replica waits for its host, and has no fellows that clients could turn to.
	isIrreplaceable func(serviceID string) bool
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

// serviceID returns the ID of the service whose replica the peer is, or "".
func (p *peer) serviceID() string {
	id, _, _ := strings.Cut(p.Replica, ".")
	return id
}

// isConfirmed reports whether an endpoint's host is up, and has confirmed the record.
func isConfirmed(r cluster.Owned) bool { return r.Alive && !r.Awaited }

// observe decides when each peer's connections are aborted. A record is Awaited while its host is down and the failover
// delay, the time that a stalled host gets to come back, has not passed. After that it is no longer Alive. It is also
// Awaited from its host's return until the host's daemon has confirmed it.
func (ps peers) observe(o observation) {
	records := map[string]cluster.Owned{}
	holders := map[netip.Addr]cluster.Owned{} // a confirmed record goes before an awaited one
	isServed := map[string]bool{}             // by replicaOf: an endpoint on a live host takes the replica's connections
	for _, r := range o.records {
		records[r.ID] = r
		for _, address := range state.Addrs(r.Addresses()) {
			if r.Alive && !isConfirmed(holders[address]) {
				holders[address] = r
			}
		}
		if isConfirmed(r) {
			ps.add(r, o)
			// Service is set only while a replica is ready. Other containers never have it, so isServed[""] is false.
			isServed[replicaOf(r.Record)] = isServed[replicaOf(r.Record)] || r.Service != nil
		}
	}

	// An awaited endpoint is a last resort, and so may get connections even if it is new here, or was taken to be gone.
	for _, r := range o.records {
		if r.Alive && r.Awaited && (ps[r.ID] == nil || !isServed[ps[r.ID].Replica]) {
			ps.add(r, o)
		}
	}

	for id, p := range ps {
		r, exists := records[id]
		p.Deleted = !exists
		if isConfirmed(r) || p.isFinished() {
			continue
		}

		for _, address := range slices.Clone(p.Addresses) {
			// An awaited record of another host may be older than the peer's.
			holder := holders[address]
			if isConfirmed(holder) || (p.Deleted && holder.Awaited && holder.Owner == p.Owner) {
				p.handOver(address, ps[holder.ID], o.changed)
			}
		}
		isUp, isMember := o.isUp[p.Owner]
		switch {
		case p.Deleted && isUp: // its host has removed the endpoint, or has rebooted
			p.abortBy(o.changed.Add(closeGrace), hold{})
		case p.Succeeded, isServed[p.Replica]: // it has been replaced
			p.abortBy(o.changed, hold{})
		case r.Awaited: // its host may only have stalled
		default:
			p.judgeSilence(o, isMember)
		}
	}
}

// judgeSilence decides on a peer that has not been replaced, and whose host is silent and no longer awaited.
//
// A connection to an irreplaceable replica is kept, because its client has nobody else to connect to. The replica's host
// keeps it only while the fault may be its own. Once it hears most others, it frees the locks that the silent client holds.
func (p *peer) judgeSilence(o observation, isMember bool) {
	kept := hold{
		Outgoing:           isMember && o.isIrreplaceable(p.serviceID()),
		LocalIrreplaceable: isMember && o.mayBeCutOff,
	}
	if p.Hold.LocalIrreplaceable && !kept.LocalIrreplaceable {
		p.Awaited = false // the hosts return one by one after a cut, so the delay starts over
	}

	deadline := o.changed
	if !p.Awaited { // this daemon has not seen its host fall silent
		deadline = deadline.Add(o.failoverDelay)
	}
	p.abortBy(deadline, kept)
}

// add records an endpoint that is in effect, and cancels any pending abort of its connections.
func (ps peers) add(r cluster.Owned, o observation) {
	p := cmp.Or(ps[r.ID], &peer{})
	ps[r.ID] = p
	hasReturned := p.Gone || p.Retries > 0 || (p.Awaited && !r.Awaited)
	needsNotices := len(p.Aborted) > 0 || p.IsSuccessor
	if needsNotices && (hasReturned || p.NotifyAt.IsZero()) {
		p.startNotices(o.changed)
	}

	// The service may be removed before its replica, so virtual IPs are never dropped from the list.
	virtual := slices.Concat(p.Virtual, o.virtual(r.Record))
	slices.SortFunc(virtual, netip.Addr.Compare)
	p.Peer = tcpabort.Peer{Addresses: state.Addrs(r.Addresses()), Virtual: slices.Compact(virtual)}
	p.Owner = r.Owner
	p.Replica = cmp.Or(replicaOf(r.Record), p.Replica)
	p.Awaited = r.Awaited
	p.Hold = hold{}
	p.Succeeded = false
	p.Gone = false
	p.Retries = 0
	p.AbortAt = time.Time{}
}

// handOver leaves the connections with one of the peer's addresses to the endpoint that has the address now. Only that endpoint's
// kernel can tell which of them are its own, so they are probed, and not aborted.
func (p *peer) handOver(address netip.Addr, successor *peer, now time.Time) {
	isAddress := func(a netip.Addr) bool { return a == address }
	p.Addresses = slices.DeleteFunc(p.Addresses, isAddress)
	p.Virtual = slices.DeleteFunc(p.Virtual, isAddress)
	p.Succeeded = true

	successor.IsSuccessor = true
	successor.startNotices(now)
}

// startNotices starts the series of notices from its beginning.
func (p *peer) startNotices(now time.Time) {
	p.Notices = 0
	p.NotifyAt = earliest(p.NotifyAt, now.Add(notifyPauses[0]))
}

// abortBy schedules the abort of the peer's connections other than the kept ones, unless that has been done.
func (p *peer) abortBy(deadline time.Time, kept hold) {
	releasesSome := (p.Hold.Outgoing && !kept.Outgoing) || (p.Hold.LocalIrreplaceable && !kept.LocalIrreplaceable)
	if releasesSome {
		p.Gone = false
		p.Retries = 0
	}
	if !p.Gone {
		p.Hold = kept
		p.AbortAt = earliest(p.AbortAt, deadline)
	}
}

// isFinished reports whether all connections with the peer have been aborted.
func (p *peer) isFinished() bool { return p.Gone && !p.Hold.keepsAny() }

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
	case p.Awaited || !p.AbortAt.IsZero(): // its host may have received nothing, so its return starts over too
	default:
		p.Aborted = nil
		p.IsSuccessor = false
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
