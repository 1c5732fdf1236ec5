package clones

import (
	"context"
	"errors"
	"net/netip"
	"sync"
	"syscall"
	"time"

	"github.com/minictl/minictl/cluster/data/machine"
	"github.com/minictl/minictl/cluster/data/node"
	"github.com/minictl/minictl/cluster/data/statedir"
	"github.com/minictl/minictl/cluster/network/transport"
)

// A clone is a machine that was started from a copy of a member's disk, and so has the member's key. A machine that may
// be one sends an inquiry to the members, and each replies with a ruling. In rising order of weight, these are Vacant
// (no sign of the original), Unsure (the original's machine seems up, but its daemon is silent), Excluded (the sender
// is a known clone, or was replaced) and Taken (the original answers). Marks are hardware identifiers, and Moves counts
// how often a new machine has replaced the member's.

const (
	// searchTimeout is how long a member looks for the host, and inquiryTimeout how long its reply may take.
	searchTimeout  = 2 * time.Second
	inquiryTimeout = searchTimeout + 3*time.Second

	// maxMoves limits how far one reply can raise node.Node.Moves, because a worker may lie.
	maxMoves = 1000
)

// findings are the replies to one inquiry, taken together.
type findings struct {
	foreign  bool // this machine's disk was written on other hardware
	ruling   machine.Ruling
	moves    int
	isolated bool // there are members to ask, and none is within reach
}

// inquire asks all dialable members whether this machine is a clone. It also looks for the original host at the address
// on this disk and at each address that a member reports, since the host may have moved after the disk was copied.
func (g *Guard) inquire(ctx context.Context, st statedir.State, why machine.Purpose) findings {
	var (
		q       = g.inquiry(st, why)
		found   = findings{foreign: q.Foreign, moves: st.Self.Moves}
		reached bool
		sought  = map[netip.AddrPort]bool{}
		mu      sync.Mutex
		wg      sync.WaitGroup
	)
	note := func(r machine.Reply) {
		found.ruling, found.moves = max(found.ruling, r.Ruling), max(found.moves, min(r.Moves, st.Self.Moves+maxMoves))
	}
	// seek looks for a daemon with this machine's own key at an address. Callers of seek and note hold mu.
	seek := func(at netip.AddrPort) {
		if !at.IsValid() || sought[at] {
			return
		}
		sought[at] = true
		wg.Go(func() {
			if r, err := g.send(ctx, st, st.Self.ID, at, q); err == nil {
				mu.Lock()
				defer mu.Unlock()
				note(machine.Reply{Ruling: machine.Taken, Moves: r.Moves})
			}
		})
	}

	mu.Lock()
	for _, n := range st.Nodes {
		if n.ID == st.Self.ID {
			seek(n.Addr)
			continue
		}
		if n.DialOut {
			continue
		}

		found.isolated = true
		wg.Go(func() {
			r, err := g.send(ctx, st, n.ID, n.Addr, q)
			mu.Lock()
			defer mu.Unlock()

			// A closed port counts, or hosts that have all got new machines would wait for each other.
			reached = reached || err == nil || errors.Is(err, syscall.ECONNREFUSED)
			if err != nil {
				return
			}
			// A worker's ruling counts only if the hardware has changed, and never against an operator's claim.
			if n.IsWorker() && (!q.Foreign || why == machine.Claim) {
				r.Ruling = machine.Vacant
			}
			note(r)
			seek(r.Addr)
		})
	}
	mu.Unlock()

	wg.Wait()
	found.isolated = found.isolated && !reached
	return found
}

// findSuccessor asks a member for this node's address. It reports whether a machine that has replaced this one answers
// there: a machine with the same key and a higher node.Node.Moves.
func (g *Guard) findSuccessor(ctx context.Context, st statedir.State, member node.ID) bool {
	q := g.inquiry(st, machine.Locate)
	n, _ := g.cfg.Local.Node(member)

	r, err := g.send(ctx, st, member, n.Addr, q)
	if err == nil {
		r, err = g.send(ctx, st, st.Self.ID, r.Addr, q)
	}
	return err == nil && r.Moves > st.Self.Moves
}

func (g *Guard) inquiry(st statedir.State, why machine.Purpose) machine.Inquiry {
	return machine.Inquiry{Purpose: why, Marks: g.cfg.Marks(), Foreign: g.foreign(), Epoch: st.Epoch, Moves: st.Self.Moves}
}

func (g *Guard) send(ctx context.Context, st statedir.State, to node.ID, addr netip.AddrPort, q machine.Inquiry) (machine.Reply, error) {
	cred, err := g.cfg.Local.Key().LoadCredentials(g.cfg.Local.Dir().Identity())
	if err != nil {
		return machine.Reply{}, err
	}

	cfg := transport.Config{Credentials: cred, Fence: st.Fence(), Network: g.cfg.Network}
	if from := st.Self.LocalAddr(); g.cfg.Has(from.Addr()) {
		cfg.Addr = from // it may be the only one that the member's firewall allows
	}

	ctx, cancel := context.WithTimeout(ctx, inquiryTimeout)
	defer cancel()
	return transport.Inquire(ctx, cfg, string(to), addr, q)
}

// Reply answers a machine that has the key of the node id, and calls from an address.
func (g *Guard) Reply(ctx context.Context, id node.ID, from netip.Addr, q machine.Inquiry) machine.Reply {
	n, member := g.cfg.Local.Node(id)
	if self := g.cfg.Local.Self(); id == self.ID {
		n = self
	}
	if !member {
		return machine.Reply{}
	}

	r := machine.Reply{Addr: n.Addr, Moves: n.Moves}
	switch q.Purpose {
	case machine.Ask, machine.Claim:
		if r.Ruling = g.rule(ctx, n, from, q); r.Ruling == machine.Vacant && q.Purpose == machine.Claim {
			g.memory.forget(id, from, q.Marks)
		}
	case machine.Confess: // the sender reports that it is a clone
		if g.memory.hear(id, from, q, g.cfg.Local.Known()) {
			g.cfg.Log.Warn("a copy of a member is running: see `minictl cluster status`", "node", id, "name", n.Name, "addr", from.String())
		}
	case machine.Withdraw: // the sender gives up the member's key
		g.memory.forget(id, from, q.Marks)
	}
	return r
}

// rule decides whether the inquiring machine may be the member n. That machine's port is closed, so any daemon that
// answers with n's key is on another machine.
func (g *Guard) rule(ctx context.Context, n node.Node, from netip.Addr, q machine.Inquiry) machine.Ruling {
	ctx, cancel := context.WithTimeout(ctx, searchTimeout)
	defer cancel()

	// At the member's own address, the host that answers probes is the inquiring machine itself.
	hasSameAddress := !n.DialOut && (from == n.Addr.Addr() || from == n.LocalAddr().Addr())
	switch {
	case g.cfg.Peers.Answers(ctx, n.ID):
		return machine.Taken
	case q.Purpose == machine.Claim: // an operator's `cluster claim` overrides the weaker evidence below
		return machine.Vacant
	case q.Foreign && g.memory.knows(n.ID, q.Marks):
		return machine.Excluded
	// The sender is an old machine that was replaced. Moves are comparable only within one epoch (generation of the
	// store), because a restored backup sets the count back.
	case !q.Foreign && q.Moves < n.Moves && q.Epoch == g.cfg.Local.State().Epoch:
		return machine.Excluded
	case !hasSameAddress && g.cfg.Peers.StateOf(n.ID).HostUp():
		return machine.Unsure
	}
	return machine.Vacant
}
