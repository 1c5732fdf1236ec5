package gossip

import (
	"net"
	"os"
	"time"

	"github.com/minictl/minictl/runtime/wait"
)

// A suspicion and its refutation cost every member up to 32 messages. If busy members were suspected in a large cluster, those
// messages would keep them busy. So the last resort of a probe, the ping on a stream, waits longer there. The prober sends no
// other probe meanwhile, and the work falls as the members slow down.

// grace returns how much longer a busy member may take to answer: nothing in a cluster of ten, and two seconds among fifty.
func (g *Gossip) grace() time.Duration {
	g.mu.Lock()
	defer g.mu.Unlock()
	return wait.Stretch(probeInterval, 1+len(g.listed)) - probeInterval
}

// graceConn is a stream that extends its read deadline once by grace, if the other host's kernel still acknowledges
// data. A dead host gets no extension, so its detection is not delayed.
type graceConn struct {
	net.Conn
	grace  time.Duration
	hostUp func() bool
}

// SetDeadline implements net.Conn. It leaves the peer a minimum time to answer, because this host may have been so slow
// that t has already passed.
func (c *graceConn) SetDeadline(t time.Time) error {
	return c.Conn.SetDeadline(time.Now().Add(max(time.Until(t), probeInterval-probeTimeout)))
}

// Read implements net.Conn.
func (c *graceConn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	if n > 0 || !os.IsTimeout(err) || c.grace == 0 || !c.hostUp() {
		return n, err
	}

	c.Conn.SetReadDeadline(time.Now().Add(c.grace)) // if that fails, so does the read
	c.grace = 0
	return c.Conn.Read(b)
}
