package reverse

import (
	"context"
	"io"
	"sync"
	"time"

	"github.com/minictl/minictl/cluster/network/mux"
	"github.com/minictl/minictl/runtime/wait"

	"github.com/minictl/minictl/cluster/data/node"
	"github.com/minictl/minictl/cluster/network/transport"
)

const (
	heartbeat = time.Second     // on a quiet link; it also keeps the router's mapping
	deadAfter = 5 * time.Second // of silence; TCP gets four tries at a lost segment over 100 ms
)

// See mux.Config.
const (
	window         = 256 << 10 // the bytes that one stream may buffer
	workerStreams  = 512       // the streams that a worker may have open on a link
	managerStreams = 4096      // the same for a manager, including the streams that it relays
)

// queuedFrames is how many packets may wait for a congested link.
const queuedFrames = 128

// link is a multiplexed connection that a host behind NAT keeps open to a member, so that it can be reached. Its first
// stream carries frames: packets that replace UDP, and lists of the hosts that the sender can relay to. Each further
// stream replaces a TCP connection.
type link struct {
	peer    node.ID
	run     string // the random ID that the peer picked when it opened its port; tells a host from its clone
	dialled bool   // by this host
	mux     *mux.Session

	frames   chan frame
	announce wait.Wakeup // signaled to send the peer the list of hosts that have links to this host

	// Under the lock of Links:
	reaches []node.ID       // whom the peer says it has links from
	splices map[node.ID]int // how many of the peer's streams this host is relaying, by destination
}

// serve uses conn as a link until it breaks or ctx ends.
func (ls *Links) serve(ctx context.Context, port Port, conn *transport.Conn, dialled bool) {
	l, err := newLink(conn, dialled, ls.member(node.ID(conn.Peer)))
	if err != nil {
		ls.log.Error("cannot start a link", "node", conn.Peer, "err", err)
		return
	}

	var wg sync.WaitGroup
	defer wg.Wait()

	ctx, end := context.WithCancel(ctx)
	defer end()
	context.AfterFunc(ctx, func() { l.mux.Close() })

	// The first stream is opened before anybody else can open one.
	var control *mux.Stream
	if dialled {
		control, err = l.mux.Open(ctx)
	}
	ls.add(l)
	defer ls.remove(l)
	if !dialled {
		control, err = l.mux.Accept()
	}
	if err != nil {
		return
	}

	wg.Go(func() { defer end(); ls.readFrames(port, l, control) })
	wg.Go(func() { defer end(); ls.writeFrames(ctx, l, control) })

	ls.log.Debug("link is up", "node", l.peer)
	for {
		s, err := l.mux.Accept()
		if err != nil {
			ls.log.Debug("link is down", "node", l.peer, "err", err)
			return
		}
		wg.Go(func() { ls.serveStream(ctx, port, l, stream{s}) })
	}
}

func newLink(conn *transport.Conn, dialled bool, peer node.Node) (*link, error) {
	cfg := mux.Config{Dialled: dialled, MaxStreams: workerStreams, Window: window, Heartbeat: heartbeat, DeadAfter: deadAfter}
	if peer.ID != "" && !peer.IsWorker() {
		cfg.MaxStreams = managerStreams
	}

	session, err := mux.New(conn, cfg)
	return &link{
		peer: node.ID(conn.Peer), run: conn.Run, dialled: dialled, mux: session,
		frames: make(chan frame, queuedFrames), announce: wait.NewWakeup(), splices: map[node.ID]int{},
	}, err
}

// readFrames handles the peer's frames until the link ends or one is malformed.
func (ls *Links) readFrames(port Port, l *link, r io.Reader) {
	for {
		f, err := readFrame(r)
		if err != nil {
			return
		}

		switch {
		case f.kind == kindReaches:
			ls.change(func() { l.reaches = decodeIDs(f.body) })
		case f.kind == kindPacket && f.to == ls.self.ID:
			port.ReceivePacket(f.body)
		case f.kind == kindPacket:
			ls.relayPacket(l, f)
		}
	}
}

func (ls *Links) writeFrames(ctx context.Context, l *link, w io.Writer) {
	for {
		var f frame
		select {
		case f = <-l.frames:
		case <-l.announce:
			f = frame{kind: kindReaches, body: encodeIDs(ls.reached())}
		case <-ctx.Done():
			return
		}

		if _, err := w.Write(f.encode()); err != nil {
			return
		}
	}
}

// send queues f, unless limit frames are waiting already.
func (l *link) send(f frame, limit int) {
	if len(l.frames) >= limit {
		return
	}
	select {
	case l.frames <- f:
	default:
	}
}

func (l *link) silence() time.Duration { return time.Since(l.mux.Heard()) }
