package shim

import (
	"fmt"
	"net"
	"sync"
	"time"

	"github.com/minictl/minictl/runtime/shim/wire"
)

// requestTimeout bounds the wait for a connection's request.
const requestTimeout = 5 * time.Second

func (s *stdio) accept() {
	for {
		c, err := s.listener.AcceptUnix()
		if err != nil {
			return // closed
		}
		go s.serve(c)
	}
}

// serve answers one connection from the daemon, which attaches to the container's stdio, or stores or fetches file
// descriptors. Errors in sending a reply are ignored, because the connection is closed next anyway.
func (s *stdio) serve(c *net.UnixConn) {
	defer c.Close()
	_ = c.SetDeadline(time.Now().Add(requestTimeout))
	r, fds, err := wire.ReadRequest(c)
	if err != nil {
		_ = wire.Send(c, wire.Reply{Error: err.Error()}, nil)
		return
	}

	switch r.Op {
	case wire.OpAttach:
		s.attach(c, r)
	case wire.OpPut:
		s.fds.put(r.Name, fds)
		_ = wire.Send(c, wire.Reply{}, nil)
	case wire.OpGet:
		s.fds.send(c, r.Name)
	}
}

// attach serves the container's stdio to one client until the output ends or the client is gone.
func (s *stdio) attach(c *net.UnixConn, r wire.Request) {
	cl := &client{conn: c, stdout: r.Stdout, stderr: r.Stderr, gone: make(chan struct{})}
	// The hub broadcasts the output to the attached clients. sweep removes those that have disconnected.
	s.hub.sweep()
	if err := s.hub.admit(cl, func() error { return wire.Send(c, wire.Reply{}, nil) }); err != nil {
		return
	}
	_ = c.SetDeadline(time.Time{})
	defer s.hub.remove(cl)

	left := make(chan struct{})
	go func() {
		defer close(left)
		s.readClient(c, r.Stdin)
	}()
	select {
	case <-cl.gone: // output has ended: the client closes when it has read it all
	case <-left:
		// The input has ended. A client that only closed its writing half still
		// reads; one that is gone is noticed by the next write or attach.
		<-cl.gone
	}
}

// readClient copies a client's input to the container's stdin, or discards it.
func (s *stdio) readClient(c *net.UnixConn, stdin bool) {
	if s.input == nil || !stdin {
		_, _ = discard(c)
		return
	}
	s.input.copyFrom(c)
	// docker closes the input of a container made with --interactive when the
	// client that ran it leaves, never that of a terminal.
	if s.opts.StdinOnce && !s.opts.TTY {
		s.input.finish()
	}
}

// discard reads until the client closes.
func discard(c *net.UnixConn) (n int64, err error) {
	var buf [512]byte
	for err == nil {
		var k int
		k, err = c.Read(buf[:])
		n += int64(k)
	}
	return n, err
}

// fdStore keeps descriptors by name, such as the container's DNS sockets, so that they stay open while the daemon
// restarts.
type fdStore struct {
	mu   sync.Mutex
	kept map[string]wire.FDs
}

func newFDStore() *fdStore { return &fdStore{kept: map[string]wire.FDs{}} }

// put replaces what is stored under name and owns fds from then on.
func (st *fdStore) put(name string, fds wire.FDs) {
	st.mu.Lock()
	defer st.mu.Unlock()
	st.kept[name].Close()
	if len(fds) == 0 {
		delete(st.kept, name)
		return
	}
	st.kept[name] = fds
}

// send answers a get.
func (st *fdStore) send(c *net.UnixConn, name string) {
	st.mu.Lock()
	defer st.mu.Unlock()
	fds := st.kept[name]
	if fds == nil {
		_ = wire.Send(c, wire.Reply{NotFound: true, Error: fmt.Sprintf("no descriptors named %q", name)}, nil)
		return
	}
	_ = wire.Send(c, wire.Reply{FDs: len(fds)}, fds)
}

func (st *fdStore) close() {
	st.mu.Lock()
	defer st.mu.Unlock()
	for name, fds := range st.kept {
		fds.Close()
		delete(st.kept, name)
	}
}
