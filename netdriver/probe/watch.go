package probe

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"os"
	"runtime"
	"sync"

	"golang.org/x/sys/unix"

	"github.com/minictl/minictl/netdriver/nl"
)

// device is the tunnel's end, alone in a namespace without a name.
const device = "probe0"

// Arrival is one packet that was seen.
type Arrival struct {
	Size  int        `json:"size"`          // in bytes, with the outer IP header
	Taken bool       `json:"taken"`         // behind the tunnel's socket; false: by the wire
	From  netip.Addr `json:"from,omitzero"` // its outer source, if it was seen by the wire
}

// Port is the tunnels' port of this host, at which any number may watch at a time. The zero Port is ready.
type Port struct {
	mu       sync.Mutex
	watchers int
	ns       *os.File // with the device in it; nil without watchers
}

// Watch looks out for the packets of one probe, from Listen to Close.
type Watch struct {
	port        *Port
	token       Token
	wire, taken *os.File
	close       sync.Once
}

// Listen begins to look out at one of this host's addresses. What it makes in the kernel ends with this process, if not before.
func (p *Port) Listen(at netip.AddrPort, t Token) (_ *Watch, err error) {
	ns, err := p.enter(at)
	if err != nil {
		return nil, fmt.Errorf("watch for probes at %s: %w", at, err)
	}

	w := &Watch{port: p, token: t}
	defer func() {
		if err != nil {
			err = fmt.Errorf("watch for probes at %s: %w", at, errors.Join(err, w.Close()))
		}
	}()

	err = nl.Enter(ns, func() (err error) {
		w.taken, err = sniff(unix.SOCK_RAW, etherType, nil)
		return err
	})
	if err != nil {
		return nil, err
	}

	protocol := uint16(unix.ETH_P_IP)
	if at.Addr().Is6() {
		protocol = unix.ETH_P_IPV6
	}
	rules, err := filter(at.Port(), at.Addr().Is6())
	if err != nil {
		return nil, err
	}
	program := make([]unix.SockFilter, len(rules))
	for i, r := range rules {
		program[i] = unix.SockFilter{Code: r.Op, Jt: r.Jt, Jf: r.Jf, K: r.K}
	}
	w.wire, err = sniff(unix.SOCK_DGRAM, protocol, program)
	return w, err
}

// Close ends the watch, and See with it.
func (w *Watch) Close() (err error) {
	w.close.Do(func() {
		for _, f := range []*os.File{w.wire, w.taken} {
			if f != nil {
				err = errors.Join(err, f.Close())
			}
		}
		err = errors.Join(err, w.port.leave())
	})
	return err
}

// enter makes the tunnel's end for the first watcher, and gives the path of its namespace.
func (p *Port) enter(at netip.AddrPort) (path string, err error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.ns == nil {
		ns, err := nameless()
		if err != nil {
			return "", err
		}
		if err := addDevice(at, pathOf(ns)); err != nil {
			return "", errors.Join(err, ns.Close())
		}
		p.ns = ns
	}
	p.watchers++
	return pathOf(p.ns), nil
}

// leave removes it after the last one. The namespace alone would take it away too, but some time later.
func (p *Port) leave() error {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.watchers--; p.watchers > 0 {
		return nil
	}
	err := errors.Join(removeDevice(pathOf(p.ns)), p.ns.Close())
	p.ns = nil
	return err
}

func pathOf(ns *os.File) string { return fmt.Sprintf("/proc/self/fd/%d", ns.Fd()) }

// See tells of each packet that comes, until ctx ends. seen is called by one goroutine at a time.
func (w *Watch) See(ctx context.Context, seen func(Arrival)) {
	var mu sync.Mutex
	tell := func(a Arrival) {
		mu.Lock()
		defer mu.Unlock()
		if ctx.Err() == nil {
			seen(a)
		}
	}
	defer context.AfterFunc(ctx, func() { w.Close() })()

	var wg sync.WaitGroup
	wg.Go(func() {
		each(w.wire, func(packet []byte) {
			from, frame := outer(packet)
			if size, ok := read(frame, w.token); ok {
				tell(Arrival{Size: size, From: from})
			}
		})
	})

	wg.Go(func() {
		each(w.taken, func(frame []byte) {
			if size, ok := read(frame, w.token); ok {
				tell(Arrival{Size: size, Taken: true})
			}
		})
	})
	wg.Wait()
}

// each gives what a socket receives until it is closed.
func each(from *os.File, do func([]byte)) {
	b := make([]byte, 1<<16)
	for {
		n, err := from.Read(b)
		if err != nil && !errors.Is(err, unix.ENETDOWN) {
			return
		}
		do(b[:n])
	}
}

// nameless makes a network namespace that is there as long as its file is open.
func nameless() (*os.File, error) {
	type made struct {
		ns  *os.File
		err error
	}

	done := make(chan made)
	go func() {
		runtime.LockOSThread() // for good: the thread ends with the goroutine
		if err := unix.Unshare(unix.CLONE_NEWNET); err != nil {
			done <- made{nil, fmt.Errorf("make network namespace: %w", err)}
			return
		}
		ns, err := os.Open(nl.Self)
		done <- made{ns, err}
	}()

	m := <-done
	return m.ns, m.err
}

// addDevice makes the tunnel's end. Its socket is that of the overlays' tunnels where there are some.
func addDevice(at netip.AddrPort, ns string) error {
	here, err := nl.Here()
	if err != nil {
		return err
	}
	defer here.Close()
	if err := here.AddVXLAN(device, nl.VXLAN{VNI: VNI, Port: at.Port(), Local: at.Addr()}, 0, ns); err != nil {
		return err
	}
	return withDevice(ns, (*nl.Conn).SetUp)
}

func removeDevice(ns string) error { return withDevice(ns, (*nl.Conn).Delete) }

func withDevice(ns string, do func(*nl.Conn, int) error) error {
	c, err := nl.At(ns)
	if err != nil {
		return err
	}
	defer c.Close()
	l, err := c.Link(device)
	if err != nil {
		return err
	}
	return do(c, l.Index)
}

// sniff opens a socket that sees the packets of a protocol on all of its namespace's interfaces (packet(7)).
func sniff(kind int, protocol uint16, program []unix.SockFilter) (*os.File, error) {
	network := protocol<<8 | protocol>>8
	fd, err := unix.Socket(unix.AF_PACKET, kind|unix.SOCK_NONBLOCK|unix.SOCK_CLOEXEC, 0) // sees nothing yet
	if err != nil {
		return nil, fmt.Errorf("open packet socket: %w", err)
	}
	if len(program) > 0 {
		err = unix.SetsockoptSockFprog(fd, unix.SOL_SOCKET, unix.SO_ATTACH_FILTER, &unix.SockFprog{Len: uint16(len(program)), Filter: &program[0]})
	}
	if err == nil {
		err = unix.Bind(fd, &unix.SockaddrLinklayer{Protocol: network})
	}
	if err != nil {
		return nil, errors.Join(fmt.Errorf("set up packet socket: %w", err), unix.Close(fd))
	}
	return os.NewFile(uintptr(fd), "packets"), nil
}
