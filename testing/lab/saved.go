package lab

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"

	"golang.org/x/sys/unix"
)

// Disk is a copy of a host's disk, like the snapshot that a provider takes of a rented server.
type Disk struct {
	path     string // a directory, or the image of a host that has UseDisk
	image    bool
	xfs      bool
	hostname string
}

// SaveDisk copies the host's disk. A running host stands still meanwhile, so the copy is of one moment.
func (h *Host) SaveDisk() *Disk {
	h.lab.tb.Helper()
	d := &Disk{
		path:  filepath.Join(h.dir, fmt.Sprint("saved.", h.saved)),
		image: h.disk != "", xfs: h.xfs, hostname: h.hostname,
	}
	h.saved++

	if err := h.frozen(func() error { return copyDisk(h.diskPath(), d.path) }); err != nil {
		h.lab.tb.Fatalf("lab: save the disk of %s: %v", h.name, err)
	}
	return d
}

// Remove frees the copy's space before the lab ends.
func (d *Disk) Remove() error { return os.RemoveAll(d.path) }

// Revert cuts the host's power and boots it from a copy of d. No daemon is started. If d is another host's, this one
// becomes its clone, and takes its host name too.
func (h *Host) Revert(d *Disk) {
	h.lab.tb.Helper()
	h.Halt()

	err := os.RemoveAll(h.diskPath())
	h.disk, h.xfs, h.hostname = "", d.xfs, d.hostname
	if d.image {
		h.disk = filepath.Join(h.dir, "disk")
	}
	if err := errors.Join(err, copyDisk(d.path, h.diskPath())); err != nil {
		h.lab.tb.Fatalf("lab: revert %s: %v", h.name, err)
	}
	h.Boot()
}

// Clone boots a new machine with the next address from a copy of d.
func (l *Lab) Clone(name string, d *Disk) *Host {
	l.tb.Helper()
	h := l.Host(name)
	h.Revert(d)
	return h
}

// ReplaceMachine gives the host another MAC and product UUID from its next boot on, as if its disk had been put into
// another computer.
func (h *Host) ReplaceMachine() { h.replaced++ }

func (h *Host) diskPath() string {
	if h.disk != "" {
		return h.disk
	}
	return filepath.Join(h.dir, "data")
}

func copyDisk(from, to string) error {
	if out, err := exec.Command("cp", "--archive", "--reflink=auto", "--no-target-directory", from, to).CombinedOutput(); err != nil {
		return fmt.Errorf("cp: %w: %s", err, out)
	}
	return nil
}

// frozen calls fn while none of the host's background processes runs, and its disk has all that they wrote.
func (h *Host) frozen(fn func() error) (err error) {
	if h.pid() == 0 {
		return fn()
	}

	file, stop, resume, state, stopped := "/cgroup.freeze", "1", "0", "/cgroup.events", "frozen 1"
	var dir string
	for _, g := range h.lab.cg {
		if filepath.Base(g.Mount) == "freezer" {
			file, stop, resume, state, stopped = "/freezer.state", "FROZEN", "THAWED", "/freezer.state", "FROZEN"
			dir = filepath.Join(g.Mount, h.cgroup())
			break
		}
		if g.V2 {
			dir = filepath.Join(g.Mount, h.cgroup())
		}
	}
	if dir == "" {
		return errors.New("this machine has no cgroup freezer")
	}

	defer func() { err = errors.Join(err, os.WriteFile(dir+file, []byte(resume), 0o644)) }()
	err = poll(waitLimit, func() error {
		// Version 1 passes over a process that is busy in the kernel, until it is asked again.
		err := os.WriteFile(dir+file, []byte(stop), 0o644)
		if now, _ := os.ReadFile(dir + state); err == nil && !strings.Contains(string(now), stopped) {
			return fmt.Errorf("the host does not freeze: %s", now)
		}
		return err
	})
	if err == nil && h.disk != "" {
		err = syncFS(h.Path(DataRoot))
	}
	if err != nil {
		return err
	}
	return fn()
}

func syncFS(path string) error {
	f, err := os.Open(path)
	if err != nil {
		return err
	}
	defer f.Close()
	return os.NewSyscallError("syncfs", unix.Syncfs(int(f.Fd())))
}
