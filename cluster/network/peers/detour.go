package peers

import (
	"context"
	"fmt"
	"net"
	"slices"
	"strings"

	"github.com/containerd/errdefs"

	"github.com/minictl/minictl/cluster/data/node"
	"github.com/minictl/minictl/cluster/network/reverse"
)

// A dial-out host accepts no connections, usually because it is behind NAT. It keeps a connection, called a link, open
// to each member, and is reached through that. Two dial-out hosts on different LANs need a manager as their relay.

// HostAnswers reports whether a member's kernel answers by some way that needs no daemon there. known is false if this host has
// no such way. It must not block.
type HostAnswers func(id node.ID) (answers, known bool)

// SetHostAnswers gives Liveness a way to tell a dial-out host that is dead from one whose daemon is away. f may be nil.
func (ps *Peers) SetHostAnswers(f HostAnswers) {
	ps.mu.Lock()
	defer ps.mu.Unlock()
	ps.hostAnswers = f
}

func (ps *Peers) dialsOut(id node.ID) bool {
	n, _ := ps.local.Node(id)

	return n.DialOut
}

// CheckNotNeededAsRelay returns an error if members that only dial out would lose each other without a member as their relay.
func (ps *Peers) CheckNotNeededAsRelay(id node.ID) error {
	var members []node.Member
	for _, n := range ps.local.Known() {
		members = append(members, node.Member{Node: n, State: ps.StateOf(n.ID)})
	}

	cut := node.CutWithout(members, id)
	if len(cut.Hosts) == 0 {
		return nil
	}

	what, who := "manager that is up and can be dialled", strings.Join(cut.Hosts, ", ")
	if !cut.Control { // the daemons would still have a relay, and only containers would lose theirs
		what, who = what+" (a witness relays no containers' packets, and of the others only the three oldest do)", "the containers on "+who
	}
	return errdefs.ErrFailedPrecondition.WithMessage(fmt.Sprintf("%s is the last %s: without it, %s, which only dial out, "+
		"would lose each other. First join or promote another manager that can be dialled, or let those hosts leave",
		ps.local.NameOf(id), what, who))
}

// VotersMeetWithout reports whether this host reaches the other live voters without a member as their relay: through another one,
// or on its own LAN.
func (ps *Peers) VotersMeetWithout(id node.ID, members []node.Member) bool {
	s, self := ps.Session(), ps.local.Self().ID
	if !node.CutWithout(members, id).Control {
		return true
	}

	return s != nil && !slices.ContainsFunc(members, func(m node.Member) bool {
		// Via returns the next hop, which is the member itself only on a direct link.
		return m.Voter && m.Alive() && m.ID != id && m.ID != self && s.Links.Via(m.ID) != m.ID
	})
}

// IsLinked reports whether a dial-out member's daemon answers on a link to this host.
func (ps *Peers) IsLinked(ctx context.Context, id node.ID) bool {
	s := ps.Session()

	// A run is the random ID that a daemon picks when it opens its port. Every run differs from "".
	return s != nil && s.Links.HasOtherRun(ctx, id, "")
}

// detour implements transport.Detour: it carries connections and packets for dial-out hosts over their links.
type detour struct {
	peers *Peers
	links *reverse.Links
}

func (d detour) Needed(id string) bool { return d.peers.dialsOut(node.ID(id)) }

func (d detour) Dial(ctx context.Context, id string) (net.Conn, error) {
	return d.links.Dial(ctx, node.ID(id))
}

func (d detour) Send(id string, packet []byte) bool { return d.links.Send(node.ID(id), packet) }

// CheckRun refuses the caller as a clone if another daemon with the same node ID still answers on its link.
func (d detour) CheckRun(ctx context.Context, id, run string) error {
	if d.links.HasOtherRun(ctx, node.ID(id), run) {
		return d.peers.errCopy(node.ID(id))
	}
	return nil
}
