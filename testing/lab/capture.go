package lab

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"os"
	"slices"
	"sync"
	"syscall"

	"golang.org/x/sys/unix"
)

// Capture holds, in memory, all that machines have sent on the underlay and on the routers' LANs, also what a fault then
// dropped. A packet is there once for each switch that it entered. If the capture has missed one, its methods fail the test.
type Capture struct {
	tb     TB
	socket *os.File
	raw    syscall.RawConn
	done   sync.WaitGroup

	mu      sync.Mutex
	buf     []byte
	packets []Packet
	err     error
}

// captureBuffer lets the kernel keep a burst until this process gets a processor.
const captureBuffer = 512 << 20

// Capture records from now until the lab closes.
func (l *Lab) Capture() *Capture {
	l.tb.Helper()
	c := &Capture{tb: l.tb, buf: make([]byte, maxFrame)}
	if err := within(l.underlay.pid(), netOnly, c.open); err != nil {
		l.tb.Fatalf("lab: capture: %v", err)
	}

	l.attached = append(l.attached, c)
	c.done.Go(func() {
		_ = c.raw.Read(func(fd uintptr) bool { c.drain(fd); return false }) // ends when the socket is closed
	})
	return c
}

// open listens on all links of the thread's namespace, present and future.
func (c *Capture) open() error {
	fd, err := unix.Socket(unix.AF_PACKET, unix.SOCK_RAW|unix.SOCK_CLOEXEC|unix.SOCK_NONBLOCK, 0)
	if err != nil {
		return err
	}

	c.socket = os.NewFile(uintptr(fd), "capture")
	c.raw, err = c.socket.SyscallConn()
	err = errors.Join(err,
		unix.SetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_RCVBUFFORCE, captureBuffer),
		unix.SetsockoptInt(fd, unix.SOL_PACKET, unix.PACKET_IGNORE_OUTGOING, 1),
		unix.Bind(fd, &unix.SockaddrLinklayer{Protocol: binary.NativeEndian.Uint16([]byte{0, unix.ETH_P_ALL})}))
	if err != nil {
		return errors.Join(err, c.socket.Close())
	}
	return nil
}

// drain takes all that the kernel holds.
func (c *Capture) drain(fd uintptr) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for c.err == nil {
		n, _, err := unix.Recvfrom(int(fd), c.buf, unix.MSG_TRUNC)
		switch {
		case errors.Is(err, unix.EAGAIN):
			c.err = missed(int(fd))
			return
		case err != nil:
			c.err = err
		case n > len(c.buf):
			c.err = fmt.Errorf("a frame of %d bytes was cut short", n)
		default:
			c.packets = append(c.packets, parse(slices.Clone(c.buf[:n])))
		}
	}
}

// missed returns an error if the socket has overflowed since the last call.
func missed(fd int) error {
	stats, err := unix.GetsockoptTpacketStats(fd, unix.SOL_PACKET, unix.PACKET_STATISTICS)
	if err == nil && stats.Drops > 0 {
		return fmt.Errorf("%d frames came too fast: send less", stats.Drops)
	}
	return err
}

// Packets returns what has been sent so far, in order.
func (c *Capture) Packets() []Packet {
	c.tb.Helper()
	err := c.raw.Control(c.drain)

	c.mu.Lock()
	defer c.mu.Unlock()
	if err := errors.Join(err, c.err); err != nil {
		c.tb.Fatalf("lab: the capture is incomplete: %v", err)
	}
	return slices.Clip(c.packets)
}

// Contains reports whether one frame holds the whole marker. A stream should repeat it, since a segment may end anywhere.
func (c *Capture) Contains(marker string) bool {
	c.tb.Helper()
	return slices.ContainsFunc(c.Packets(), func(p Packet) bool { return bytes.Contains(p.Frame, []byte(marker)) })
}

// Count returns the number of packets from or to a port, as in Count("udp", 4789).
func (c *Capture) Count(proto string, port uint16) (n int) {
	c.tb.Helper()
	for _, p := range c.Packets() {
		if p.Proto == proto && (p.From.Port() == port || p.To.Port() == port) {
			n++
		}
	}
	return n
}

// Close ends the capture. The lab calls it when it closes.
func (c *Capture) Close() error {
	err := c.socket.Close()
	c.done.Wait()
	if errors.Is(err, os.ErrClosed) {
		return nil
	}
	return err
}
