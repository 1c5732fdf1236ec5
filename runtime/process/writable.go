package process

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"
)

// WritableInodes returns the inode numbers, on any file system, of the files that paused containers have open for
// writing or mapped. It fails if a container may also hold files that /proc does not show.
func WritableInodes(containerIDs []string) (map[uint64]bool, error) {
	dirs, err := filepath.Glob("/proc/[0-9]*")
	if err != nil {
		return nil, err
	}

	inodes := map[uint64]bool{}
	found := map[string]bool{}
	for _, dir := range dirs {
		// A container's cgroup is named after its ID. Unlike a namespace, a process cannot leave it.
		cgroups, err := os.ReadFile(dir + "/cgroup")
		hasEnded := errors.Is(err, unix.ENOENT) || errors.Is(err, unix.ESRCH)
		if err != nil && !hasEnded {
			return nil, err
		}
		for _, id := range containerIDs {
			if !strings.Contains(string(cgroups), id) {
				continue
			}
			found[id] = true
			if err := addWritable(inodes, dir); err != nil {
				return nil, fmt.Errorf("container %.12s: %w", id, err)
			}
		}
	}

	if len(found) < len(containerIDs) {
		return nil, errors.New("a container is starting or ending")
	}
	return inodes, nil
}

// ioURing is how /proc names a ring. Files that are registered with one need no descriptor.
const ioURing = "anon_inode:[io_uring]"

var errIOURing = errors.New("it uses io_uring")

// addWritable adds the files of the process whose directory in /proc is dir.
func addWritable(inodes map[uint64]bool, dir string) error {
	status, err := os.ReadFile(dir + "/status")
	if err != nil {
		return err
	}
	// A zombie has no files. But if only the main thread has exited, the other threads have files that dir does not
	// show.
	if statusField(status, "State") == "Z (zombie)" {
		if statusField(status, "Threads") != "1" {
			return errors.New("a process has outlived its main thread")
		}
		return nil
	}

	// With CAP_SYS_ADMIN, a process can set up overlays and loop devices. Those write through files that the kernel
	// holds, which /proc does not show.
	capabilities, err := strconv.ParseUint(statusField(status, "CapPrm"), 16, 64)
	if err != nil || capabilities&(1<<unix.CAP_SYS_ADMIN) != 0 {
		return errors.New("it has CAP_SYS_ADMIN")
	}
	return errors.Join(addOpen(inodes, dir), addMapped(inodes, dir))
}

func statusField(status []byte, name string) string {
	_, rest, _ := strings.Cut(string(status), "\n"+name+":\t")
	value, _, _ := strings.Cut(rest, "\n")
	return value
}

func addOpen(inodes map[uint64]bool, dir string) error {
	descriptors, err := os.ReadDir(dir + "/fd")
	if err != nil {
		return err
	}
	for _, descriptor := range descriptors {
		link := dir + "/fd/" + descriptor.Name()
		target, err := os.Readlink(link)
		if err != nil {
			return err
		}
		if target == ioURing {
			return errIOURing
		}
		if !strings.HasPrefix(target, "/") || !isOpenForWriting(link) {
			continue
		}

		var st unix.Statx_t
		if err := unix.Statx(unix.AT_FDCWD, link, unix.AT_STATX_DONT_SYNC, unix.STATX_INO, &st); err != nil {
			return &os.PathError{Op: "stat", Path: link, Err: err}
		}
		inodes[st.Ino] = true
	}
	return nil
}

// addMapped includes the shared mappings that are read-only now, because mprotect(2) may have made them so after a write.
// It does not use procfs, whose ProcMaps returns a part of the list, and no error, if a read fails.
func addMapped(inodes map[uint64]bool, dir string) error {
	maps, err := os.ReadFile(dir + "/maps")
	if err != nil {
		return err
	}
	for line := range strings.Lines(string(maps)) {
		const permissionsField, inodeField, pathField = 1, 4, 5
		fields := strings.Fields(line) // addresses, permissions, offset, device, inode, path
		isSharedFile := len(fields) > pathField && strings.HasSuffix(fields[permissionsField], "s")
		if !isSharedFile {
			continue
		}
		if fields[pathField] == ioURing {
			return errIOURing
		}
		inode, err := strconv.ParseUint(fields[inodeField], 10, 64)
		if err != nil {
			return err
		}
		inodes[inode] = true
	}
	return nil
}
