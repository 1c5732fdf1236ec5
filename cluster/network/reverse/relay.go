package reverse

import (
	"context"
	"io"
	"maps"
	"net"
	"slices"
	"sync"

	"github.com/minictl/minictl/cluster/data/node"
	"github.com/minictl/minictl/cluster/network/rpc"
)

// Dial-out hosts accept no connections, so two of them on different LANs cannot reach each other. Each keeps a
// multiplexed connection, a link, open to the managers, which relay packets and streams from one link to the other. A
// splice is one relayed stream.

// splicesPerPair keeps one host from using up the streams that a relay can open to another. The 32 leave room for
// calls, raft and gossip beside all of rpc's streams, so that a user hits rpc's limit first, which has a clear error
// message.
const splicesPerPair = rpc.MaxStreams + 32

// announce has every accepted link send its peer the list of hosts that have links to this host. A worker does not
// relay, but announces too, since it may be promoted. The caller holds ls.mu.
func (ls *Links) announce() {
	if ls.self.DialOut {
		return
	}

	for _, l := range ls.accepted {
		l.announce.Send()
	}
}

func (ls *Links) reached() []node.ID {
	ls.mu.Lock()
	defer ls.mu.Unlock()

	return slices.Collect(maps.Keys(ls.accepted))
}

// onward returns the link on which this host relays from one member to another, or nil. The caller holds ls.mu.
func (ls *Links) onward(from *link, to node.ID) *link {
	if _, member := ls.members[from.peer]; !member || !ls.members[to].DialOut || !ls.members[ls.self.ID].Relays() {
		return nil
	}
	return ls.accepted[to]
}

// relayPacket forwards a packet to its destination. It leaves half of the link's queue to this host's own packets.
func (ls *Links) relayPacket(from *link, f frame) {
	ls.mu.Lock()
	defer ls.mu.Unlock()

	if l := ls.onward(from, f.to); l != nil {
		l.send(f, queuedFrames/2)
	}
}

// relayStream splices a stream to its destination until one end closes it. ctx ends with the link that it came on.
func (ls *Links) relayStream(ctx context.Context, from *link, in net.Conn, to node.ID) {
	defer in.Close()

	l, release := ls.reserveSplice(from, to)
	if l == nil {
		return
	}
	defer release()

	out, err := l.begin(ctx, to)
	if err != nil {
		return
	}
	defer context.AfterFunc(ctx, func() { out.Close() })()

	var wg sync.WaitGroup
	wg.Go(func() { copyAndClose(out, in) })
	copyAndClose(in, out)
	wg.Wait()
}

func copyAndClose(to, from net.Conn) {
	io.Copy(to, from) // the two ends notice what is missing
	to.Close()
}

// reserveSplice counts one more relayed stream until release is called, and returns the onward link. It returns nil if
// there is no such link, or if the sender has splicesPerPair streams to that destination or workerStreams in all.
func (ls *Links) reserveSplice(from *link, to node.ID) (l *link, release func()) {
	ls.mu.Lock()
	defer ls.mu.Unlock()

	all := 0
	for _, n := range from.splices {
		all += n
	}
	if l = ls.onward(from, to); l == nil || from.splices[to] >= splicesPerPair || all >= workerStreams {
		return nil, nil
	}

	from.splices[to]++
	return l, func() {
		ls.mu.Lock()
		defer ls.mu.Unlock()
		from.splices[to]--
	}
}
