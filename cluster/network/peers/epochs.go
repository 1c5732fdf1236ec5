package peers

import (
	"cmp"
	"context"
	"maps"
	"net/netip"
	"slices"
	"sync"
	"time"

	"github.com/minictl/minictl/cluster/data/fence"
	"github.com/minictl/minictl/cluster/data/node"
	"github.com/minictl/minictl/cluster/data/statedir"
	"github.com/minictl/minictl/cluster/network/transport"
	"github.com/minictl/minictl/runtime/wait"
)

// sightingTTL is how long a sighting or a refusal stays valid. Connections are retried every few seconds.
const sightingTTL = 15 * time.Second

// sighting is a contact with a member in another epoch: another generation of the store, after a `cluster recover`.
type sighting struct {
	fence fence.Fence    // its cluster ID, with its current and past epochs
	addr  netip.AddrPort // its advertised address; invalid if it sent none
	at    time.Time
}

// OtherEpoch is a member that is reachable but in another epoch.
type OtherEpoch struct {
	ID    node.ID
	Epoch string
	How   fence.Relation // its epoch precedes this host's (Behind), succeeds it (Ahead), or neither (Split)
}

// OtherEpochs returns the members recently seen in another epoch, sorted by ID.
func (ps *Peers) OtherEpochs() []OtherEpoch {
	own := ps.local.State().Fence()
	ps.mu.Lock()
	sightings := maps.Clone(ps.sightings)
	ps.mu.Unlock()

	var out []OtherEpoch
	for id, m := range sightings {
		if ps.Alive(id) {
			continue // it has rejoined since
		}
		if r := own.Compare(m.fence); r != fence.Same && time.Since(m.at) < sightingTTL {
			out = append(out, OtherEpoch{id, m.fence.Epoch, r})
		}
	}
	slices.SortFunc(out, func(a, b OtherEpoch) int { return cmp.Compare(a.ID, b.ID) })
	return out
}

// departure bounds how long a member that has just left this host's epoch goes on counting as alive.
const departure = 10 * time.Second

// AwaitSightings waits until OtherEpochs lists the members that were met in another epoch at or after t. OtherEpochs
// leaves them out while they still count as alive. The wait ends after the timeout departure at the latest.
func (ps *Peers) AwaitSightings(ctx context.Context, t time.Time) {
	ctx, cancel := context.WithTimeout(ctx, departure)
	defer cancel()

	hidden := func(n node.Node) bool { return ps.SightedSince(n.ID, t) }
	for slices.ContainsFunc(ps.Live(), hidden) {
		if !wait.Sleep(ctx, 100*time.Millisecond) {
			return
		}
	}
}

// Superseded delivers a member at each contact that shows its epoch to supersede this host's.
func (ps *Peers) Superseded() <-chan node.ID { return ps.superseded }

// sighted records a contact reported by the transport.
func (ps *Peers) sighted(peer string, theirs fence.Fence, addr netip.AddrPort) {
	id, own := node.ID(peer), ps.local.State().Fence()
	if ps.local.IsWorker(id) && own.Compare(theirs) != fence.Behind {
		return // following a worker into its epoch would mean trusting its list of managers
	}
	ps.mu.Lock()
	old := ps.sightings[id]
	ps.sightings[id] = sighting{theirs, addr, time.Now()}
	ps.mu.Unlock()

	first := old.fence.Epoch != theirs.Epoch || time.Since(old.at) > sightingTTL
	switch relation := own.Compare(theirs); {
	case relation == fence.Ahead:
		select {
		case ps.superseded <- id:
		default: // the next sighting retries
		}
	case relation == fence.Split && first:
		ps.log.Error("two partitions of this cluster were recovered separately: run `minictl cluster rejoin` on the hosts of one partition",
			"node", id, "name", ps.local.NameOf(id), "there", theirs.Epoch, "here", own.Epoch)
	case relation == fence.Behind && first:
		ps.log.Info("a member is in an earlier epoch and must rejoin", "node", id, "name", ps.local.NameOf(id))
	}
}

// SightedAt returns the address that a member in another epoch advertised. The node table may be outdated.
func (ps *Peers) SightedAt(id node.ID) netip.AddrPort {
	ps.mu.Lock()
	defer ps.mu.Unlock()
	return ps.sightings[id].addr
}

// SightedSince reports whether a member has been met in another epoch at or after t.
func (ps *Peers) SightedSince(id node.ID, t time.Time) bool {
	ps.mu.Lock()
	defer ps.mu.Unlock()
	return !ps.sightings[id].at.Before(t)
}

// Revisit refreshes sightings by dialing the members that were seen at a new address, since they may be unable to call
// this host. If there is no recent sighting, it dials all managers.
func (ps *Peers) Revisit(ctx context.Context) {
	ps.mu.Lock()
	s, sightings := ps.sess, maps.Clone(ps.sightings)
	ps.mu.Unlock()
	if s == nil {
		return
	}

	at := map[node.ID]netip.AddrPort{}
	if len(ps.OtherEpochs()) == 0 {
		for _, id := range ps.local.Managers() {
			at[id], _ = ps.recorded(id)
		}
	}
	for id, m := range sightings {
		if recorded, _ := ps.recorded(id); m.addr.IsValid() && m.addr != recorded {
			at[id] = m.addr
		}
	}

	var wg sync.WaitGroup
	began := time.Now()
	for id, addr := range at {
		wg.Go(func() {
			if conn, err := s.Transport.DialAddr(ctx, string(id), addr.String(), transport.RPC); err == nil {
				conn.Close() // the member is in this epoch; had it refused, the transport would have called sighted
			}
		})
	}
	wg.Wait()
	ps.AwaitSightings(ctx, began)
}

// ForgetSighting is called when a member is up in this host's epoch.
func (ps *Peers) ForgetSighting(id node.ID) {
	ps.mu.Lock()
	defer ps.mu.Unlock()
	delete(ps.sightings, id)
}

// ForgetSightings is called when this host has entered another epoch.
func (ps *Peers) ForgetSightings() {
	ps.mu.Lock()
	defer ps.mu.Unlock()
	clear(ps.sightings)
}

// AddPast adds to the cluster's past epochs, so that this host recognizes members that are still in one.
func (ps *Peers) AddPast(epochs []string) {
	err := ps.local.Update(func(st *statedir.State) {
		more := slices.DeleteFunc(slices.Clone(epochs), func(e string) bool { return e == st.Epoch })
		next := statedir.AddEpochs(st.Past, more...)
		if slices.Equal(next, st.Past) {
			return
		}

		st.Past = next
		if s := ps.Session(); s != nil {
			s.Transport.SetFence(st.Fence())
		}
	})
	if err != nil {
		ps.log.Warn("cannot save the cluster's epochs", "err", err)
	}
}
