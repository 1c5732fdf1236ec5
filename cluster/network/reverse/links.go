package reverse

import (
	"context"
	"log/slog"
	"net"
	"sync"
	"time"

	"github.com/minictl/minictl/cluster/data/node"
	"github.com/minictl/minictl/cluster/network/transport"
)

// Members is the node table.
type Members interface {
	Known() map[node.ID]node.Node
	// NodesChanged returns a channel that is closed at the next change.
	NodesChanged() <-chan struct{}
}

// Port is this host's control port; see transport.Transport.
type Port interface {
	Dial(ctx context.Context, id string, p transport.Protocol) (*transport.Conn, error)
	Listener(p transport.Protocol) net.Listener
	Drop(id string, only ...transport.Protocol)
	ServeStream(net.Conn)
	ReceivePacket([]byte)
}

// Links holds the multiplexed connections that dial-out hosts open so that members can reach them. It lives as long as
// the control port is open, and is safe for concurrent use. A dial-out host is one that cannot be dialled from outside
// its LAN, usually because of NAT.
type Links struct {
	self    node.Node
	table   Members
	log     *slog.Logger
	started time.Time

	mu       sync.Mutex
	members  map[node.ID]node.Node // a copy, so that no packet waits while the table is being saved
	accepted map[node.ID]*link     // the links that other hosts have opened to this one
	dialled  map[node.ID]*link     // the links that this host has opened
	hungUp   map[node.ID]time.Time // when the other end closed the last link
	sought   map[node.ID]time.Time // when a member was first dialled, which starts a short wait for a direct link
	changed  chan struct{}         // closed when a route may have changed
}

// New returns Links that do nothing until Run.
func New(self node.Node, table Members, log *slog.Logger) *Links {
	return &Links{
		self: self, table: table, log: log, started: time.Now(), members: table.Known(),
		accepted: map[node.ID]*link{}, dialled: map[node.ID]*link{},
		hungUp: map[node.ID]time.Time{}, sought: map[node.ID]time.Time{},
		changed: make(chan struct{}),
	}
}

// Run accepts links and, on a dial-out host, makes them. It returns once ctx has ended and the port is closed.
func (ls *Links) Run(ctx context.Context, port Port) {
	var wg sync.WaitGroup
	defer wg.Wait()
	wg.Go(func() { ls.followMembers(ctx, port) })

	for {
		conn, err := port.Listener(transport.Link).Accept()
		if err != nil {
			return
		}
		wg.Go(func() { ls.serve(ctx, port, conn.(*transport.Conn), false) })
	}
}

// followMembers copies the node table, and has a dial-out host keep a link to each member.
func (ls *Links) followMembers(ctx context.Context, port Port) {
	var wg sync.WaitGroup
	defer wg.Wait()

	kept := map[node.ID]context.CancelFunc{}
	for {
		changed, members := ls.table.NodesChanged(), ls.table.Known()
		ls.change(func() { ls.members = members })

		for id := range members {
			if ls.self.DialOut && id != ls.self.ID && kept[id] == nil {
				member, gone := context.WithCancel(ctx)
				kept[id] = gone
				wg.Go(func() { ls.keep(ctx, member.Done(), port, id) })
			}
		}
		for id, gone := range kept {
			if _, here := members[id]; !here {
				gone()
				delete(kept, id)
			}
		}

		select {
		case <-changed:
		case <-ctx.Done():
			return
		}
	}
}

// change runs fn under the lock, and wakes those who wait for a route.
func (ls *Links) change(fn func()) {
	ls.mu.Lock()
	defer ls.mu.Unlock()
	fn()

	close(ls.changed)
	ls.changed = make(chan struct{})
}

func (ls *Links) member(id node.ID) node.Node {
	ls.mu.Lock()
	defer ls.mu.Unlock()

	return ls.members[id]
}

// add registers l, and closes any earlier link with the same peer and direction. Like remove, it then announces to the
// linked hosts which hosts this one can now relay to.
func (ls *Links) add(l *link) {
	ls.change(func() {
		links := ls.side(l)
		if old := links[l.peer]; old != nil {
			old.mux.Close()
		}

		links[l.peer] = l
		delete(ls.hungUp, l.peer)
		ls.announce()
	})
}

func (ls *Links) remove(l *link) {
	ls.change(func() {
		if links := ls.side(l); links[l.peer] == l {
			delete(links, l.peer)
			if l.mux.HungUp() {
				ls.hungUp[l.peer] = time.Now()
			}
			ls.announce()
		}
	})
}

// side returns the map that l belongs into. Two hosts on one LAN have a link in each.
func (ls *Links) side(l *link) map[node.ID]*link {
	if l.dialled {
		return ls.dialled
	}
	return ls.accepted
}
