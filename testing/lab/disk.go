package lab

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"

	"golang.org/x/sys/unix"
)

// DataRoot is the daemon's directory inside each host, and all that outlives a Halt.
const DataRoot = "/var/lib/minictl"

// UseDisk gives the host an empty ext4 of its own as DataRoot, so that Halt loses all that was not synced, as a power cut
// does. Call it before the daemon starts. The files are then reached only through Path.
func (h *Host) UseDisk() {
	h.lab.tb.Helper()
	h.disk = filepath.Join(h.dir, "disk")
	if err := errors.Join(h.formatDisk(), h.mountDisk()); err != nil {
		h.lab.tb.Fatalf("lab: give %s a disk: %v", h.name, err)
	}
}

// UseSmallDisk is UseDisk with a size, such as "400M", and without blocks that are kept for root.
func (h *Host) UseSmallDisk(size string) {
	h.lab.tb.Helper()
	h.diskSize = size
	h.UseDisk()
}

// UseDisks calls UseDisk on every later host. A test that expects doctor to find nothing needs it, since the machine's own disk may be
// nearly full.
func (l *Lab) UseDisks() { l.disks = true }

// UseXFS is UseDisk with a file system that has reflinks.
func (h *Host) UseXFS() {
	h.lab.tb.Helper()
	h.xfs = true
	h.UseDisk()
}

// FailDisk makes all further writes to the disk of UseDisk fail.
func (h *Host) FailDisk() {
	h.lab.tb.Helper()
	if err := h.cutDisk(); err != nil {
		h.lab.tb.Fatalf("lab: fail the disk of %s: %v", h.name, err)
	}
}

// Wipe empties the DataRoot of a halted host.
func (h *Host) Wipe() {
	h.lab.tb.Helper()
	if err := errors.Join(os.RemoveAll(filepath.Join(h.dir, "data")), h.formatDisk()); err != nil {
		h.lab.tb.Fatalf("lab: wipe %s: %v", h.name, err)
	}
}

func (h *Host) formatDisk() error {
	if h.disk == "" {
		return nil
	}

	mkfs := exec.Command("mkfs.ext4", "-q", "-E", "nodiscard,lazy_itable_init,lazy_journal_init", h.disk, "16G")
	if h.diskSize != "" {
		mkfs = exec.Command("mkfs.ext4", "-q", "-m", "0", "-T", "default", h.disk, h.diskSize)
	}
	if h.xfs {
		mkfs = exec.Command("mkfs.xfs", "-q", "-m", "reflink=1", "-d", "file,size=16g,name="+h.disk)
	}

	_ = os.Remove(h.disk) // a loop device may still have the old one
	if out, err := mkfs.CombinedOutput(); err != nil {
		return fmt.Errorf("%s: %w: %s", mkfs.Args[0], err, out)
	}
	return nil
}

// mountDisk mounts the disk inside the host, so that it goes with the host however the test ends.
func (h *Host) mountDisk() error {
	if h.disk == "" {
		return nil
	}

	// The kernel releases the last boot's mount a little after its last process.
	err := poll(waitLimit, func() error {
		out, err := exec.Command("losetup", "--associated", h.disk).CombinedOutput()
		if len(out) > 0 {
			return fmt.Errorf("the disk is still in use: %s", out)
		}
		return err
	})
	if err != nil {
		return err
	}

	// By default ext4 forgives much: it commits every 5 s, and flushes a file that replaces another.
	kind, options := "ext4", "loop,commit=600,noauto_da_alloc,noinit_itable"
	if h.xfs {
		kind, options = "xfs", "loop"
	}
	if _, stderr, code := h.Run(context.Background(), "mount", "-t", kind, "-o", options, h.disk, DataRoot); code != 0 {
		return fmt.Errorf("mount the disk: %s", stderr)
	}
	return nil
}

// cutDisk ends all writing to the disk, and flushes nothing. It must come before the host's processes die, because an
// overlayfs that is unmounted syncs the file system below it.
func (h *Host) cutDisk() error {
	if h.disk == "" || h.pid() == 0 {
		return nil
	}

	root, err := os.Open(h.Path(DataRoot))
	if err != nil {
		return err
	}
	defer root.Close()

	// If the mount has failed, this is the machine's own file system.
	var below, st unix.Stat_t
	if err := errors.Join(unix.Stat(h.dir, &below), unix.Fstat(int(root.Fd()), &st)); err != nil {
		return err
	}
	if st.Dev == below.Dev || unix.Major(st.Dev) != loopMajor {
		return errors.New("the disk is not mounted")
	}

	const shutDown, noLogFlush = 0x8004587d, 2 // FS_IOC_SHUTDOWN
	return os.NewSyscallError("shut the disk down", unix.IoctlSetPointerInt(int(root.Fd()), shutDown, noLogFlush))
}

const loopMajor = 7

// diskFlags keeps the daemon under test from deleting images because the machine's own disk is well filled.
func (h *Host) diskFlags(verb string) []string {
	if current, _ := Binary(); verb != "daemon" || h.disk != "" || h.binary() != current {
		return nil
	}
	return []string{"--disk-threshold=99"}
}
