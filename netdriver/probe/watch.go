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

// device is the VXLAN device for probes, the test packets that show what gets from one host to another. It has an
// anonymous network namespace to itself.
const device = "probe0"

// Arrival is one sighting of a probe.
type Arrival struct {
	Size     int        `json:"size"`          // in bytes, with the outer IP header
	Accepted bool       `json:"taken"`         // seen after decapsulation rather than on the interface
	From     netip.Addr `json:"from,omitzero"` // outer source address, unless Accepted

	// Offload is set for a probe that tests a network card's offload and arrived intact. Such an Arrival has no Size.
	Offload Offload `json:"offload,omitempty"`
}

// Port is this host's VXLAN port, shared by any number of Watches and Senders. The zero value is ready to use.
// All of them must be opened from the same network namespace.
type Port struct {
	mu    sync.Mutex
	users int
	ns    *os.File // the device's namespace; nil without users
}

// Watch captures the probes with one token, from Listen until Close.
type Watch struct {
	port           *Port
	token          Token    // identifies one series of probes
	wire, accepted *os.File // sockets that see plain probes before the firewall, and after decapsulation
	offloaded      *os.File // a socket that sees offload probes after decapsulation
	close          sync.Once
}

// Listen starts a Watch at a local address. Its kernel objects disappear with the process at the latest.
func (p *Port) Listen(at netip.AddrPort, t Token) (_ *Watch, err error) {
	ns, err := p.acquire(at)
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
		if w.accepted, err = sniff(unix.SOCK_RAW, etherType, nil); err == nil {
			w.offloaded, err = sniff(unix.SOCK_DGRAM, unix.ETH_P_IP, nil)
		}
		return err
	})
	if err != nil {
		return nil, err
	}

	w.wire, err = sniffWire(at)
	return w, err
}

// Close ends the watch and makes Run return.
func (w *Watch) Close() (err error) {
	w.close.Do(func() { err = errors.Join(closeAll(w.wire, w.accepted, w.offloaded), w.port.release()) })
	return err
}

// acquire creates the device for its first user and returns the path of its namespace.
func (p *Port) acquire(at netip.AddrPort) (path string, err error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.ns == nil {
		ns, err := anonymousNamespace()
		if err != nil {
			return "", err
		}
		if err := addDevice(at, pathOf(ns)); err != nil {
			return "", errors.Join(err, ns.Close())
		}
		p.ns = ns
	}
	p.users++
	return pathOf(p.ns), nil
}

// release deletes the device after its last user. Closing the namespace would delete it too, but asynchronously.
func (p *Port) release() error {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.users--
	if p.users > 0 {
		return nil
	}
	err := errors.Join(removeDevice(pathOf(p.ns)), p.ns.Close())
	p.ns = nil
	return err
}

func pathOf(ns *os.File) string { return fmt.Sprintf("/proc/self/fd/%d", ns.Fd()) }

// Run calls seen for each probe until ctx ends. The calls are serialised.
func (w *Watch) Run(ctx context.Context, seen func(Arrival)) {
	var mu sync.Mutex
	report := func(a Arrival) {
		mu.Lock()
		defer mu.Unlock()
		if ctx.Err() == nil {
			seen(a)
		}
	}
	defer context.AfterFunc(ctx, func() { w.Close() })()

	var wg sync.WaitGroup
	wg.Go(func() { readWire(w.wire, w.token, report) })

	wg.Go(func() {
		readPackets(w.accepted, func(frame []byte, _ bool) {
			if size, ok := read(frame, w.token); ok {
				report(Arrival{Size: size, Accepted: true})
			}
		})
	})

	wg.Go(func() {
		readPackets(w.offloaded, func(packet []byte, trusted bool) {
			if o, ok := readOffload(packet, w.token, trusted); ok {
				report(Arrival{Accepted: true, Offload: o})
			}
		})
	})
	wg.Wait()
}

// anonymousNamespace creates a network namespace that lives as long as the returned file is open.
func anonymousNamespace() (*os.File, error) {
	type made struct {
		ns  *os.File
		err error
	}

	done := make(chan made)
	go func() {
		runtime.LockOSThread() // never unlocked, so the thread exits with the goroutine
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

// addDevice creates the VXLAN device. It shares its UDP socket with the overlay networks, if there are any.
func addDevice(at netip.AddrPort, ns string) error {
	here, err := nl.Here()
	if err != nil {
		return err
	}
	defer here.Close()

	if err := here.AddVXLAN(device, nl.VXLAN{VNI: vni, Port: at.Port(), Local: at.Addr()}, 0, ns); err != nil {
		return err
	}
	if err := withDevice(ns, (*nl.Conn).SetUp); err != nil {
		return errors.Join(err, removeDevice(ns)) // free the VNI for the next attempt
	}
	return nil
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
