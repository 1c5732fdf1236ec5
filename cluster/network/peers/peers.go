// Package peers connects a host to the other members. It owns the control port, and knows who is alive, who is in
// another epoch and who refuses this host. An epoch is a generation of the cluster's store; `cluster recover` starts a
// new one.
package peers

import (
	"bytes"
	"log/slog"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/minictl/minictl/cluster/data/identity"
	"github.com/minictl/minictl/cluster/data/local"
	"github.com/minictl/minictl/cluster/data/node"
	"github.com/minictl/minictl/cluster/data/statedir"
	"github.com/minictl/minictl/cluster/network/liveness"
	"github.com/minictl/minictl/cluster/network/rpc"
	"github.com/minictl/minictl/cluster/network/transport"
)

// Config configures Peers.
type Config struct {
	Network  transport.Network
	Log      *slog.Logger
	Version  string // of this minictl
	Protocol int    // which the other members must share
}

// Peers connects this host to the other members. It outlives its sessions, each of which is one opening of the control
// port. It is safe for concurrent use.
type Peers struct {
	Liveness *liveness.Monitor

	cfg        Config
	log        *slog.Logger
	local      *local.Host
	superseded chan node.ID                 // members that were met in a later epoch, which this host must rejoin
	doubted    chan node.ID                 // members that have refused this host as a clone of another machine
	handlers   atomic.Pointer[rpc.Handlers] // nil until Serve

	mu          sync.Mutex           // never held while calling local
	sess        *Session             // nil while nothing listens
	sightings   map[node.ID]sighting // the last contact with each member in another epoch
	lastRefusal refusal              // why a manager last rejected this host
	leftOut     leftOut              // when managers of a later epoch rejected this host as no member
	hostAnswers HostAnswers          // tells whether a member's kernel answers; may be nil
}

// New returns Peers without a session.
func New(host *local.Host, cfg Config) *Peers {
	ps := &Peers{
		cfg:        cfg,
		log:        cfg.Log.With("component", "cluster"),
		local:      host,
		superseded: make(chan node.ID, 1),
		doubted:    make(chan node.ID, 1),
		sightings:  map[node.ID]sighting{},
	}
	ps.Liveness = liveness.New(evidence{ps}, ps.log)
	return ps
}

// Session returns the current session, or nil while this host is not listening.
func (ps *Peers) Session() *Session {
	ps.mu.Lock()
	defer ps.mu.Unlock()
	return ps.sess
}

// Listening reports whether there is a session.
func (ps *Peers) Listening() bool { return ps.Session() != nil }

// Credentials returns the current session's credentials, or nil.
func (ps *Peers) Credentials() *identity.Credentials {
	if s := ps.Session(); s != nil {
		return s.Transport.Credentials()
	}
	return nil
}

// StateOf returns a member's state. This host is up.
func (ps *Peers) StateOf(id node.ID) node.State {
	if id == ps.local.Self().ID {
		return node.Up
	}
	return ps.Liveness.State(id)
}

// IsAwaited reports whether a member is down, but not yet for long enough that its containers should be replaced.
func (ps *Peers) IsAwaited(id node.ID) bool { return ps.Liveness.IsAwaited(id) }

// Alive reports whether a member's daemon runs. It is always false while this host is not listening.
func (ps *Peers) Alive(id node.ID) bool {
	s := ps.Session()
	return s != nil && s.Alive(string(id))
}

// Live returns the other members that are alive.
func (ps *Peers) Live() []node.Node {
	sess, self := ps.Session(), ps.local.Self().ID
	if sess == nil {
		return nil
	}
	var out []node.Node
	for id, n := range ps.local.Known() {
		if id != self && sess.Alive(string(id)) {
			out = append(out, n)
		}
	}
	return out
}

// LiveManagers returns the other managers that are alive.
func (ps *Peers) LiveManagers() []node.Node { return slices.DeleteFunc(ps.Live(), node.Node.IsWorker) }

// address returns where to dial a member. It prefers gossip's address: a member that has moved cannot update its node
// record until the leader reaches it. A member that only dials out gossips a placeholder, so its record is used; see
// gossipAddr.
func (ps *Peers) address(id node.ID) (netip.AddrPort, bool) {
	if s := ps.Session(); s != nil && !ps.dialsOut(id) {
		if addr, ok := s.Gossip.Address(string(id)); ok {
			return addr, true
		}
	}
	return ps.recorded(id)
}

// recorded returns the address in a member's node record.
func (ps *Peers) recorded(id node.ID) (netip.AddrPort, bool) {
	n, ok := ps.local.Node(id)
	return n.Addr, ok && n.Addr.IsValid()
}

// SetKeys puts new gossip keys into effect and saves them.
func (ps *Peers) SetKeys(keys [][]byte) {
	err := ps.local.Update(func(st *statedir.State) {
		if !st.Clustered || slices.EqualFunc(keys, st.Keys, bytes.Equal) {
			return
		}
		if s := ps.Session(); s != nil {
			if err := s.Gossip.SetKeys(keys); err != nil {
				ps.log.Warn("cannot change gossip keys", "err", err)
				return
			}
		}
		st.Keys = keys
	})
	if err != nil {
		ps.log.Warn("cannot save gossip keys", "err", err)
	}
}
