package lab

import (
	"errors"
	"fmt"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"golang.org/x/sys/unix"
)

// Host is one machine of the lab.
type Host struct {
	cable
	lab      *Lab
	router   *Router // nil on the underlay
	addr     netip.Addr
	dir      string
	disk     string // the file that holds DataRoot, after UseDisk
	xfs      bool   // or else it has an ext4
	diskSize string // see UseSmallDisk
	crun     string // the host's only OCI runtime, after UseCrun

	hostname string        // a clone's is not its name
	clock    time.Duration // how far it is ahead
	saved    int           // copies of its disk so far
	replaced int           // machines before this one

	mu     sync.Mutex
	init   *holder // nil while the host is down
	procs  []*Process
	nases  []*NAS
	daemon *Process
	bin    string   // overrides the lab's binary if set
	verb   string   // of the daemon's last start: daemon or witness
	flags  []string // of the daemon's last start
}

func newHost(l *Lab, name string, addr netip.Addr, behind *Router) *Host {
	h := &Host{cable: cable{name: name, bridge: wire}, hostname: name, lab: l, router: behind, addr: addr, dir: filepath.Join(l.dir, name)}
	h.crun = os.Getenv(CrunEnv)
	if behind != nil {
		h.bridge = behind.lan
	}
	return h
}

// Name returns the name in the lab. It is also the host name, unless the host is a clone.
func (h *Host) Name() string { return h.name }

// Addr returns eth0's address.
func (h *Host) Addr() netip.Addr { return h.addr }

// PublicAddr returns the address that the underlay sees: the router's, if the host is behind one.
func (h *Host) PublicAddr() netip.Addr {
	if h.router != nil {
		return h.router.public
	}
	return h.addr
}

// Renumber changes eth0's address, as a DHCP server might. Of a cloud host, it changes the public address instead.
func (h *Host) Renumber(now netip.Addr) {
	h.lab.tb.Helper()
	if h.router != nil && h.router.oneToOne {
		h.router.Renumber(now)
		return
	}

	if err := batch(h.pid(), readdress(h.addr, now)+h.lab.routes(now, h.router)); err != nil {
		h.lab.tb.Fatalf("lab: renumber %s: %v", h.name, err)
	}

	h.addr = now
	if len(h.lab.routers) > 0 {
		h.lab.applyFaults() // those across a router name addresses
	}
}

// Dir returns the host's directory on the real disk. It holds the logs, and the host's /var/lib/minictl as "data".
func (h *Host) Dir() string { return h.dir }

// Path returns the path by which a file or socket of the host is reached from outside.
func (h *Host) Path(file string) string {
	return filepath.Join("/proc", fmt.Sprint(h.pid()), "root", file)
}

// pid returns the outside process ID of the host's pid 1, or 0 while the host is down.
func (h *Host) pid() int {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.init == nil {
		return 0
	}
	return h.init.pid()
}

// Pid returns the outside process ID of the host's pid 1, for nsenter and debuggers. It is 0 while the host is down.
func (h *Host) Pid() int { return h.pid() }

func (h *Host) cgroup() string { return h.lab.cgroupName() + "/" + h.name }

// boot starts pid 1, connects the host to the underlay and waits until it is ready.
func (h *Host) boot() error {
	if len(h.name) > 15 {
		return fmt.Errorf("name %q: longer than an interface name's 15 characters", h.name)
	}
	if err := errors.Join(os.MkdirAll(h.dir, 0o755), h.writeClock(), makeCgroups(h.lab.cg, h.cgroup())); err != nil {
		return err
	}

	setCPUWeight(h.lab.cg, h.lab.cgroupName(), len(h.lab.hosts))
	self, err := os.Executable()
	if err != nil {
		return err
	}

	c := hostConf{
		Name: h.hostname, Dir: h.dir, Self: self, Cgroup: h.cgroup(), Cgroups: h.lab.cg,
		Hosts:  fmt.Sprintf("127.0.0.1\tlocalhost\n::1\tlocalhost\n%s\t%s\n", h.addr, h.hostname),
		UUID:   fmt.Sprintf("00%s-0000-4000-8000-%06x%06x", h.lab.id, h.replaced, slices.Index(h.lab.hosts, h)),
		Resolv: "nameserver " + Gateway + "\n",
	}

	flags := uintptr(unix.CLONE_NEWNET | unix.CLONE_NEWNS | unix.CLONE_NEWUTS | unix.CLONE_NEWIPC | unix.CLONE_NEWPID)
	init, err := startHolder(roleBoot, c, filepath.Join(h.dir, "init.log"), flags)
	if err != nil {
		return err
	}

	h.mu.Lock()
	h.init = init
	h.mu.Unlock()

	err = joinCgroups(h.lab.cg, h.cgroup(), "cgroup.procs", init.pid())
	if err == nil {
		err = h.lab.underlay.plug(h)
	}
	if err == nil {
		_, err = init.in.Write([]byte("go\n"))
	}
	if err == nil {
		err = init.call("ready")
	}
	if err == nil {
		err = h.mountDisk()
	}
	if err == nil {
		err = h.mountCrun()
	}
	return err
}

// halt cuts the host's power: it falls silent, all its processes die, /run is lost, the disk stays.
func (h *Host) halt() error {
	cut := h.cutDisk()

	h.mu.Lock()
	init, procs, nases := h.init, h.procs, h.nases
	h.init, h.procs, h.nases, h.daemon = nil, nil, nil, nil
	h.mu.Unlock()
	if init == nil {
		return nil
	}

	// A process that is blocked in a NAS dies only after its server.
	_ = init.cmd.Process.Kill()
	var err error
	for _, n := range nases {
		err = errors.Join(err, n.server.stop())
	}

	err = errors.Join(err, init.stop())
	for _, p := range procs {
		<-p.done
	}
	return errors.Join(cut, err)
}

// Halt cuts the host's power: all its processes die at once, its disk stays. So does the page cache, unless it has UseDisk.
func (h *Host) Halt() {
	h.lab.tb.Helper()

	// Sockets keep the network namespace alive for minutes. It would go on answering, like a host that lacks only its daemon.
	h.mu.Lock()
	on := h.init != nil
	h.mu.Unlock()
	if on {
		h.lab.Unplug(h)
	}

	if err := h.halt(); err != nil {
		h.lab.tb.Fatalf("lab: halt %s: %v", h.name, err)
	}
}

// Boot starts a halted host again: same name, address and disk, empty /run.
func (h *Host) Boot() {
	h.lab.tb.Helper()
	// The kernel removes the old underlay port asynchronously, with the host's namespace.
	err := poll(waitLimit, func() error {
		gone := within(h.lab.underlay.pid(), netOnly, func() error { return absent(h.name) })
		if gone == nil {
			return nil
		}
		return runIn(h.lab.underlay.pid(), netOnly, "", "ip", "link", "del", "dev", h.name)
	})

	// Containers' cgroups would be gone after a real power cut, too.
	err = errors.Join(err, removeCgroups(h.lab.cg, h.cgroup()))
	if err == nil {
		err = h.boot()
	}
	if err != nil {
		h.lab.tb.Fatalf("lab: boot %s again: %v", h.name, err)
	}
}

// absent returns an error if the link exists in the thread's network namespace.
func absent(link string) error {
	fd, err := unix.Socket(unix.AF_INET, unix.SOCK_DGRAM|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return err
	}
	defer unix.Close(fd)
	req, err := unix.NewIfreq(link)
	if err != nil {
		return err
	}
	if err := unix.IoctlIfreq(fd, unix.SIOCGIFINDEX, req); errors.Is(err, unix.ENODEV) {
		return nil
	}
	return fmt.Errorf("link %s is still there", link)
}
