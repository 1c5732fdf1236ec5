package lab

import (
	"errors"
	"fmt"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"time"

	"golang.org/x/sys/unix"
)

// NAS is a file system that can stop answering, as one does whose server is gone.
type NAS struct {
	host   *Host
	dir    string
	server *holder
}

// nasConf configures a NAS's server.
type nasConf struct {
	Host int    // the host's pid 1
	At   string // the mount point in the host
	Dir  string // the files
}

// MountNAS mounts a NAS at a path below the host's /run or /var/lib, until the host halts. Mounted at the same path
// again, it has the same files.
func (h *Host) MountNAS(at string) *NAS {
	h.lab.tb.Helper()
	if !strings.HasPrefix(at, "/run/") && !strings.HasPrefix(at, "/var/lib/") {
		h.lab.tb.Fatalf("lab: mount a NAS on %s: only /run and /var/lib are the host's own", at)
	}

	n := &NAS{host: h, dir: filepath.Join(h.dir, "nas", url.PathEscape(at))}
	err := errors.Join(os.MkdirAll(n.dir, 0o755), os.MkdirAll(h.Path(at), 0o755))
	if err == nil {
		n.server, err = startHolder(roleNAS, nasConf{h.pid(), at, n.dir}, filepath.Join(h.dir, "nas.log"), 0)
	}
	if err != nil {
		h.lab.tb.Fatalf("lab: mount a NAS on %s: %v", at, err)
	}

	h.mu.Lock()
	h.nases = append(h.nases, n)
	h.mu.Unlock()

	n.call("resume")
	return n
}

// Dir returns the directory that holds the files. It never hangs.
func (n *NAS) Dir() string { return n.dir }

// Hang blocks every call until Resume. Not even SIGKILL ends a caller.
func (n *NAS) Hang() { n.host.lab.tb.Helper(); n.call("hang") }

// HangKillable is like Hang, but SIGKILL ends a caller, as on a hard NFS mount.
func (n *NAS) HangKillable() { n.host.lab.tb.Helper(); n.call("deaf") }

// Resume answers the blocked calls and all later ones.
func (n *NAS) Resume() { n.host.lab.tb.Helper(); n.call("resume") }

// AwaitCaller waits until a call is blocked.
func (n *NAS) AwaitCaller() {
	n.host.lab.tb.Helper()
	n.host.lab.Eventually(runTime, func() error { return n.server.call("blocked") })
}

func (n *NAS) call(verb string) {
	n.host.lab.tb.Helper()
	if err := n.server.call(verb); err != nil {
		n.host.lab.tb.Fatalf("lab: NAS of %s: %v", n.host.name, err)
	}
}

// longestHang ends a forgotten hang. A test that is itself blocked in the NAS cannot die, so its server would stay.
const longestHang = 15 * time.Minute

// nasServer decides when the kernel's requests are answered. The kernel lets a caller be killed only while its request
// is unread.
type nasServer struct {
	device int
	files  *passthrough

	mu      sync.Mutex
	changed sync.Cond
	mode    string   // the last verb of resume, hang and deaf
	held    [][]byte // read and not answered
}

// nasMain is a NAS's server. When it ends, the kernel fails all calls, which frees their callers.
func nasMain() error {
	var c nasConf
	if err := conf(&c); err != nil {
		return err
	}

	device, err := unix.Open("/dev/fuse", unix.O_RDWR|unix.O_CLOEXEC|unix.O_NONBLOCK, 0)
	if err != nil {
		return fmt.Errorf("open /dev/fuse: %w", err)
	}

	options := fmt.Sprintf("fd=%d,rootmode=40000,user_id=0,group_id=0,allow_other", device)
	if err := within(c.Host, []string{"mnt"}, func() error { return mount("nas", c.At, "fuse", 0, options) }); err != nil {
		return err
	}

	s := &nasServer{device: device, files: newPassthrough(c.Dir), mode: "resume"}
	s.changed.L = &s.mu
	go s.read()

	forgotten := time.AfterFunc(longestHang, func() { _ = s.do("resume") })
	return serve(func(verb string, _ []string) error {
		forgotten.Reset(longestHang)
		return s.do(verb)
	})
}

func (s *nasServer) do(verb string) error {
	s.mu.Lock()
	defer s.mu.Unlock()

	if verb == "blocked" {
		if len(s.held) == 0 && (s.mode != "deaf" || !s.readable(0)) {
			return errors.New("no call is blocked")
		}
		return nil
	}

	s.mode = verb
	s.answer()
	s.changed.Signal()
	return nil
}

func (s *nasServer) readable(timeout int) bool {
	n, _ := unix.Poll([]unix.PollFd{{Fd: int32(s.device), Events: unix.POLLIN}}, timeout)
	return n > 0
}

// read takes the kernel's requests until the file system is unmounted.
func (s *nasServer) read() {
	buf := make([]byte, 2*maxWrite)
	for err := error(nil); !errors.Is(err, unix.ENODEV); {
		s.readable(-1)

		s.mu.Lock()
		for s.mode == "deaf" {
			s.changed.Wait()
		}

		var n int
		if n, err = unix.Read(s.device, buf); err == nil && wantsAnswer(buf) {
			s.held = append(s.held, append([]byte(nil), buf[:n]...))
			s.answer()
		}
		s.mu.Unlock()
	}
}

// answer answers what is held, unless the NAS hangs. s.mu must be held.
func (s *nasServer) answer() {
	if s.mode != "resume" {
		return
	}
	for _, request := range s.held {
		_, _ = unix.Write(s.device, s.files.answer(request)) // the caller may be gone
	}
	s.held = nil
}
