package lab

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"sync"
	"time"

	"golang.org/x/sys/unix"
)

// Distance delays each frame on a machine's cable and loses some, in percent, in both directions. Two machines with 25 ms
// each are a round trip of 100 ms apart. A later call replaces the figures; HealAll leaves them.
func (l *Lab) Distance(m Machine, delay time.Duration, loss float64) {
	l.tb.Helper()
	l.lineOf(m).change(func(q *quality) { q.delay, q.loss = delay, loss })
}

// PathMTU silently drops larger packets on a machine's cable, while its eth0 still says 1500. TCP passes, as it does where
// a router clamps its segments. Zero ends the limit.
func (l *Lab) PathMTU(m Machine, mtu int) {
	l.tb.Helper()
	l.lineOf(m).change(func(q *quality) { q.mtu = mtu })
}

// line carries a cable's frames through this process, since not every kernel has netem:
//
//	machine ─ veth ─ bridge ─ TAP ═ carry ═ TAP ─ switch
//
// A TAP device has no offloads, so the kernel cuts segments and completes checksums before it hands a frame over.
type line struct {
	bridge string // joins the veth and the first TAP
	port   string // the second TAP
	taps   []*os.File
	closed chan struct{}
	done   sync.WaitGroup

	mu      sync.Mutex
	quality quality
}

// quality is what a line does to frames.
type quality struct {
	delay time.Duration
	loss  float64 // in percent
	mtu   int
}

// inFlight is the most frames that one direction of a line holds.
const inFlight = 16384

// lineOf returns a machine's line, which it splices into the cable on first use.
func (l *Lab) lineOf(m Machine) *line {
	l.tb.Helper()
	c := m.uplink()
	if c.line != nil {
		return c.line
	}

	n := len(l.attached)
	ln := &line{bridge: fmt.Sprint("line.", n), port: fmt.Sprint("port.", n), closed: make(chan struct{})}
	l.attached = append(l.attached, ln)
	if err := ln.splice(l.underlay.pid(), c, fmt.Sprint("tap.", n)); err != nil {
		l.tb.Fatalf("lab: lengthen the cable of %s: %v", c.name, err)
	}

	c.line = ln
	l.applyFaults()
	return ln
}

func (ln *line) splice(underlay int, c *cable, tap string) error {
	script := addSwitch(ln.bridge)
	for _, end := range []struct{ tap, master string }{{tap, ln.bridge}, {ln.port, c.bridge}} {
		if err := within(underlay, netOnly, func() error { return ln.openTAP(end.tap) }); err != nil {
			return err
		}
		script += fmt.Sprintf("link set dev %s txqueuelen %d master %s up\n", end.tap, inFlight, end.master)
	}

	ln.carry(ln.taps[0], ln.taps[1])
	ln.carry(ln.taps[1], ln.taps[0])

	// A halted host may have lost its cable already.
	if within(underlay, netOnly, func() error { return absent(c.name) }) != nil {
		script += fmt.Sprintf("link set dev %s master %s\n", c.name, ln.bridge)
	}
	return batch(underlay, script)
}

// openTAP creates a device in the thread's namespace, which lasts until the line is closed.
func (ln *line) openTAP(name string) error {
	req, err := unix.NewIfreq(name)
	if err != nil {
		return err
	}

	fd, err := unix.Open("/dev/net/tun", unix.O_RDWR|unix.O_CLOEXEC|unix.O_NONBLOCK, 0)
	if err != nil {
		return fmt.Errorf("open /dev/net/tun: %w", err)
	}

	req.SetUint16(unix.IFF_TAP | unix.IFF_NO_PI)
	if err := unix.IoctlIfreq(fd, unix.TUNSETIFF, req); err != nil {
		return errors.Join(fmt.Errorf("create %s: %w", name, err), unix.Close(fd))
	}

	ln.taps = append(ln.taps, os.NewFile(uintptr(fd), name))
	return nil
}

func (ln *line) change(fn func(*quality)) {
	ln.mu.Lock()
	defer ln.mu.Unlock()
	fn(&ln.quality)
}

// carry moves frames one way, in order, until the line is closed.
func (ln *line) carry(from, to *os.File) {
	type delayed struct {
		frame []byte
		due   time.Time
	}
	queue := make(chan delayed, inFlight)

	ln.done.Go(func() {
		defer close(queue)
		buf := make([]byte, maxFrame)
		for {
			n, err := from.Read(buf)
			if err != nil {
				return
			}

			ln.mu.Lock()
			q := ln.quality
			ln.mu.Unlock()
			if q.passes(buf[:n]) {
				queue <- delayed{slices.Clone(buf[:n]), time.Now().Add(q.delay)}
			}
		}
	})

	ln.done.Go(func() {
		for d := range queue {
			select {
			case <-time.After(time.Until(d.due)):
				_, _ = to.Write(d.frame) // a cable reports no loss
			case <-ln.closed: // keep draining: the reader may be waiting for room
			}
		}
	})
}

func (q quality) passes(frame []byte) bool {
	tooLarge := q.mtu > 0 && len(frame)-ethernetHeader > q.mtu && parse(frame).Proto != "tcp"
	return !tooLarge && rand.Float64()*100 >= q.loss
}

// Close removes the devices, and drops the frames that are under way.
func (ln *line) Close() (err error) {
	close(ln.closed)
	for _, tap := range ln.taps {
		err = errors.Join(err, tap.Close())
	}
	ln.done.Wait()
	return err
}
