package reverse

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"time"

	"github.com/minictl/minictl/cluster/data/node"
)

// A dial-out member accepts no connections from outside its LAN. It is reached over a link, a multiplexed connection
// that it keeps open: either to this host, or to a manager that relays.

const (
	linkWait = redialMax * 3 / 2      // how long a dial waits for a link; longer than the member's pause between dials
	lanWait  = 250 * time.Millisecond // see awaitLAN
	overdue  = heartbeat * 3 / 2      // the silence after which another link is preferred
)

var errNoLink = errors.New("it only dials out, and has no connection to this host or to a manager that could relay")

// Dial opens a stream to the control port of a dial-out member.
func (ls *Links) Dial(ctx context.Context, id node.ID) (net.Conn, error) {
	if ls.self.DialOut {
		ls.awaitLAN(ctx, id)
	}
	return ls.open(ctx, id)
}

// awaitLAN waits for a direct link to the member, until lanWait after the first dial. Streams are long-lived and never
// change their route, so a stream that starts through a relay would stay there.
func (ls *Links) awaitLAN(ctx context.Context, id node.ID) {
	ls.mu.Lock()
	first := cmp.Or(ls.sought[id], time.Now())
	ls.sought[id] = first
	ls.mu.Unlock()

	ctx, cancel := context.WithDeadline(ctx, first.Add(lanWait))
	defer cancel()

	for ctx.Err() == nil {
		l, changed := ls.watchRoute(id)
		if l != nil && l.peer == id {
			return
		}
		select {
		case <-changed:
		case <-ctx.Done():
		}
	}
}

// open opens a stream on the best link. If that fails, it tries again whenever the links change, for up to linkWait.
func (ls *Links) open(ctx context.Context, id node.ID) (net.Conn, error) {
	patience := time.After(linkWait)
	for ctx.Err() == nil {
		l, changed := ls.watchRoute(id)
		if l != nil {
			s, err := l.open(ctx, id)
			if err == nil {
				return s, nil
			}
			if errors.Is(err, context.DeadlineExceeded) {
				continue // by now another link may be preferred
			}
		}

		select {
		case <-changed:
		case <-patience:
			return nil, errNoLink
		case <-ctx.Done():
		}
	}
	return nil, fmt.Errorf("%w: %w", errNoLink, ctx.Err())
}

// Send takes the packets to and from dial-out hosts, and returns false for the others. It never blocks; packets may be lost.
func (ls *Links) Send(id node.ID, packet []byte) (taken bool) {
	ls.mu.Lock()
	defer ls.mu.Unlock()

	if !ls.self.DialOut && !ls.members[id].DialOut {
		return false
	}
	if l := ls.route(id); l != nil && len(packet) <= maxBody {
		l.send(frame{kind: kindPacket, to: id, body: bytes.Clone(packet)}, queuedFrames)
	}
	return true
}

// Via returns the next hop toward a member: the member itself, a relay, or "" if no link leads there.
func (ls *Links) Via(id node.ID) node.ID {
	if l, _ := ls.watchRoute(id); l != nil {
		return l.peer
	}
	return ""
}

func (ls *Links) watchRoute(id node.ID) (l *link, changed <-chan struct{}) {
	ls.mu.Lock()
	defer ls.mu.Unlock()

	return ls.route(id), ls.changed
}

// route returns the best link toward a member, or nil. It prefers a direct link, and then the relay with the lowest ID
// among those that report a link from the member. The caller holds ls.mu.
func (ls *Links) route(id node.ID) *link {
	var relayed []*link
	for _, l := range ls.dialled {
		if ls.members[l.peer].Relays() && slices.Contains(l.reaches, id) {
			relayed = append(relayed, l)
		}
	}
	slices.SortFunc(relayed, func(a, b *link) int { return cmp.Compare(a.peer, b.peer) })

	var last *link // the link that was heard from most recently, in case all are overdue
	for _, l := range append([]*link{ls.accepted[id], ls.dialled[id]}, relayed...) {
		switch {
		case l == nil:
		case l.silence() < overdue:
			return l
		case last == nil || l.silence() < last.silence():
			last = l
		}
	}
	return last
}
