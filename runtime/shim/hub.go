package shim

import (
	"encoding/binary"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"

	"github.com/minictl/minictl/runtime/logs"
)

// frameHeader is the length of docker's multiplexing header: stream number, three
// zeros, payload length (big endian).
const frameHeader = 8

// frameLengthAt is the offset of the payload length in the header.
const frameLengthAt = 4

// The stream numbers in the header.
const (
	frameStdout = 1
	frameStderr = 2
)

// hub broadcasts a container's output to the attached clients. A client gets all output from the time that it attaches.
// Writes block, so the slowest client limits the rate.
type hub struct {
	raw   bool         // TTY: no frames
	sends atomic.Int32 // the calls of send that are under way

	mu      sync.Mutex
	clients map[*client]struct{}
	ended   bool
}

// client is one attached connection.
type client struct {
	conn           *net.UnixConn
	stdout, stderr bool

	mu   sync.Mutex    // one frame at a time
	gone chan struct{} // closed by finish, when the client gets no more output
	once sync.Once
}

func newHub(raw bool) *hub { return &hub{raw: raw, clients: map[*client]struct{}{}} }

// admit atomically replies to a client and attaches it, so that no output precedes the reply and none after it is lost.
// If the output has ended, the client gets EOF immediately.
func (h *hub) admit(c *client, answer func() error) error {
	h.mu.Lock()
	defer h.mu.Unlock()
	if err := answer(); err != nil {
		return err
	}
	if h.ended {
		c.finish()
		return nil
	}
	h.clients[c] = struct{}{}
	return nil
}

func (h *hub) remove(c *client) {
	h.mu.Lock()
	delete(h.clients, c)
	h.mu.Unlock()
	c.finish()
}

// send writes a chunk to the clients that want its stream. The chunk's first frameHeader bytes are reserved for the
// header.
func (h *hub) send(stream string, chunk []byte) {
	h.sends.Add(1)
	defer h.sends.Add(-1)

	number := byte(frameStdout)
	if stream == logs.Stderr {
		number = frameStderr
	}

	chunk[0], chunk[1], chunk[2], chunk[3] = number, 0, 0, 0
	binary.BigEndian.PutUint32(chunk[frameLengthAt:], uint32(len(chunk)-frameHeader))
	if h.raw {
		chunk = chunk[frameHeader:]
	}

	for _, c := range h.wanting(number) {
		c.mu.Lock()
		_, err := c.conn.Write(chunk)
		c.mu.Unlock()
		if err != nil {
			h.remove(c)
		}
	}
}

func (h *hub) wanting(number byte) []*client {
	h.mu.Lock()
	defer h.mu.Unlock()
	var out []*client
	for c := range h.clients {
		if number == frameStdout && c.stdout || number == frameStderr && c.stderr {
			out = append(out, c)
		}
	}
	return out
}

// end tells all clients, present and future, that no more output comes.
func (h *hub) end() {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.ended = true
	for c := range h.clients {
		c.finish()
	}
	clear(h.clients)
}

// lastOutput is an upper bound for the bytes left in the pipes of a container that has exited.
const lastOutput = 4 << 20

// setSendBuffers sets the size of each client's socket send buffer. The kernel delivers buffered output even after the
// shim has exited.
func (h *hub) setSendBuffers(size int) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for c := range h.clients {
		// Errors are ignored. With a small buffer a client may stall the last output, and stdio.drain then drops it.
		if raw, err := c.conn.SyscallConn(); err == nil {
			_ = raw.Control(func(fd uintptr) { _ = unix.SetsockoptInt(int(fd), unix.SOL_SOCKET, unix.SO_SNDBUFFORCE, size) })
		}
	}
}

// unblock makes writes to the attached clients fail, including blocked ones.
func (h *hub) unblock() {
	h.mu.Lock()
	defer h.mu.Unlock()
	for c := range h.clients {
		_ = c.conn.SetWriteDeadline(time.Now())
	}
}

// sweep removes disconnected clients. It uses poll, because a read cannot distinguish them from half-closed clients,
// which still read.
func (h *hub) sweep() {
	h.mu.Lock()
	var dead []*client
	for c := range h.clients {
		if hungUp(c.conn) {
			dead = append(dead, c)
		}
	}
	h.mu.Unlock()
	for _, c := range dead {
		h.remove(c)
	}
}

func hungUp(c *net.UnixConn) (hup bool) {
	raw, err := c.SyscallConn()
	if err != nil {
		return true
	}
	err = raw.Control(func(fd uintptr) {
		p := []unix.PollFd{{Fd: int32(fd)}} // POLLHUP is always reported
		n, _ := unix.Poll(p, 0)
		hup = n > 0 && p[0].Revents&unix.POLLHUP != 0
	})
	return hup || err != nil
}

// finish sends EOF to the client, after the output that is already written.
func (c *client) finish() {
	c.once.Do(func() {
		_ = c.conn.CloseWrite()
		close(c.gone)
	})
}
