// Package cgroup limits, freezes and destroys cgroups, for both v1 and v2. The files are described in the kernel's
// admin-guide/cgroup-v1 and admin-guide/cgroup-v2.rst.
package cgroup

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
)

// Processes lists the processes of a cgroup and its descendants, which docker or systemd create inside a container. dir
// is the cgroup's directory in one hierarchy.
func Processes(dir string) []int {
	var out []int
	for _, d := range tree(dir) {
		b, err := os.ReadFile(filepath.Join(d, "cgroup.procs"))
		if err != nil {
			continue // removed, or a threaded cgroup, whose processes its parent lists
		}

		for f := range strings.FieldsSeq(string(b)) {
			if pid, err := strconv.Atoi(f); err == nil && pid > 0 {
				out = append(out, pid)
			}
		}
	}

	return out
}

// Destroy kills the processes of a cgroup and its descendants, and removes those cgroups. It fails until the processes
// have exited, so callers retry.
func Destroy(dir string) error {
	kill(dir)

	var errs []error
	for _, d := range tree(dir) {
		if err := syscall.Rmdir(d); err != nil && !errors.Is(err, syscall.ENOENT) {
			errs = append(errs, &os.PathError{Op: "remove cgroup", Path: d, Err: err})
		}
	}
	return errors.Join(errs...)
}

// kill uses cgroup.kill where it exists (v2, Linux 5.14), and signals each process otherwise.
func kill(dir string) {
	if err := write(filepath.Join(dir, "cgroup.kill"), "1"); err == nil {
		return
	}

	for _, pid := range Processes(dir) {
		_ = syscall.Kill(pid, syscall.SIGKILL) // it may have exited already
	}

	// In v1 a frozen process does not die until it is thawed.
	for _, d := range tree(dir) {
		_ = write(filepath.Join(d, "freezer.state"), "THAWED")
	}
}

// write writes to an existing control file.
func write(path, text string) error {
	f, err := os.OpenFile(path, os.O_WRONLY, 0)
	if err != nil {
		return err
	}

	_, err = f.WriteString(text)
	return errors.Join(err, f.Close())
}

// tree returns a cgroup and its descendants, innermost first.
func tree(dir string) []string {
	var out []string
	_ = filepath.WalkDir(dir, func(path string, d fs.DirEntry, err error) error {
		if err == nil && d.IsDir() {
			out = append(out, path)
		}
		return nil // skip cgroups that were removed concurrently
	})

	slices.Reverse(out)
	return out
}
