package peers

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"strings"
	"time"

	"github.com/containerd/errdefs"

	"github.com/minictl/minictl/cluster/data/machine"
	"github.com/minictl/minictl/cluster/data/node"
	"github.com/minictl/minictl/cluster/network/transport"
)

// A copy, or clone, is a machine that was started from a copy of a member's disk, and so has that member's key and ID.
// An epoch is a generation of the cluster's store; `cluster recover` starts a new one.

// refusal is the reason another member gave for rejecting this host.
type refusal struct {
	reason  string
	removed bool
	at      time.Time
}

// refused records a refusal reported by the transport. A worker's does not count: its node table may be outdated, or it may lie.
func (ps *Peers) refused(by string, why transport.Refusal) {
	if why.Copy {
		select {
		case ps.doubted <- node.ID(by):
		default: // the next refusal retries
		}
	}
	if !ps.local.IsManager(node.ID(by)) {
		return
	}

	if why.LeftOut { // the manager is in a later epoch, in which this host is no member
		ps.noteLeftOut()
	}

	ps.mu.Lock()
	first := ps.lastRefusal.reason != why.Reason
	ps.lastRefusal = refusal{reason: why.Reason, removed: why.Removed, at: time.Now()}
	ps.mu.Unlock()
	if first {
		ps.log.Error("the other members refuse this host", "err", why.Reason)
	}
}

// Doubted delivers a member each time it refuses this host as a copy. It may be wrong; see package clones.
func (ps *Peers) Doubted() <-chan node.ID { return ps.doubted }

// Refused returns the reason why the managers reject this host, or "" if they do not. It can lag by the few
// seconds between connection attempts.
func (ps *Peers) Refused() string {
	if st := ps.local.State(); st.Standing != machine.Host { // this machine may be a clone
		return st.Standing.Explain(st.Self.Name)
	}
	if len(ps.LiveManagers()) > 0 {
		return ""
	}

	self := ps.local.Self().ID
	ps.mu.Lock()
	defer ps.mu.Unlock()
	if time.Since(ps.lastRefusal.at) > sightingTTL { // a refusal that still holds is repeated every few seconds
		return ""
	}
	// The sender speaks of this host in the third person.
	reason := strings.ReplaceAll(ps.lastRefusal.reason, "node "+string(self), "this host")
	return strings.ReplaceAll(reason, "` on it", "` here")
}

// Removed reports whether the managers reject this host because it is no longer a member. It lags like Refused.
func (ps *Peers) Removed() bool {
	ps.mu.Lock()
	last := ps.lastRefusal
	ps.mu.Unlock()
	return last.removed && time.Since(last.at) <= sightingTTL && len(ps.LiveManagers()) == 0
}

// IsClone reports whether the host at addr has the key of a member that gossip shows up at another address. Any member
// can forge gossip, so the host at the address in the node record is never taken for the clone.
func (ps *Peers) IsClone(id node.ID, addr netip.AddrPort) bool {
	s := ps.Session()
	if s == nil {
		return false
	}
	up, ok := s.Gossip.Address(string(id))
	recorded, _ := ps.recorded(id)
	return id == ps.local.Self().ID || ok && up != addr && recorded != addr
}

// Answers reports whether a daemon with a member's key answers now, in whatever epoch and release.
func (ps *Peers) Answers(ctx context.Context, id node.ID) bool {
	s := ps.Session()
	if s == nil || id == s.self {
		return s != nil
	}

	// Renew authenticates by the nodes' keys, so it needs no common CA. Even a refusal proves that the daemon runs.
	conn, err := s.Transport.Dial(ctx, string(id), transport.Renew)
	if err == nil {
		conn.Close()
	}
	_, refuses := errors.AsType[transport.Refusal](err)
	return err == nil || refuses || errors.Is(err, transport.ErrOtherRelease)
}

// checkMoves implements transport.Config.Replaced. Moves counts how often another machine has replaced a member's host,
// so a machine that reports a lower count than the node record has been replaced.
func (ps *Peers) checkMoves(id string, moves int) error {
	if n, _ := ps.local.Node(node.ID(id)); moves < n.Moves {
		return ps.errCopy(n.ID)
	}
	return nil
}

// errCopy is the error for a machine that has the key of a member which seems to be on another. It gives no advice, because a host
// that has just changed its address gets it too.
func (ps *Peers) errCopy(id node.ID) error {
	n, ok := ps.local.Node(id)
	name := string(id)
	if ok {
		name = fmt.Sprintf("%s (%s)", n.Name, n.Addr.Addr())
	}
	return fmt.Errorf("node %s is on another machine, and this host has its key: one was copied from the other, "+
		"or a backup of it was restored there: %w: %w", name, transport.ErrCopy, errdefs.ErrPermissionDenied)
}
