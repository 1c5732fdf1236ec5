// Package process reads from /proc which programs a container runs, and which files they have open for writing.
package process

import (
	"os"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"
)

// Process is one process of a container. Its paths are those that the container sees.
type Process struct {
	Name    string // the file name by which its program was started, cut to 15 bytes
	Args    []string
	Dir     string   // the working directory
	Written []string // the regular files that it has open for writing
	Locked  []string // the files in Written on which the process holds a lock
}

// InContainer returns the processes that share the mount namespace of pid, which includes those of exec.
// A process that ends meanwhile is incomplete or missing.
func InContainer(pid int) []Process {
	namespace := readLink("/proc/" + strconv.Itoa(pid) + "/ns/mnt")
	if namespace == "" {
		return nil
	}

	var found []Process
	entries, _ := os.ReadDir("/proc")
	for _, entry := range entries {
		dir := "/proc/" + entry.Name()
		if entry.IsDir() && readLink(dir+"/ns/mnt") == namespace {
			found = append(found, read(dir))
		}
	}
	return found
}

// Root returns the path by which the host reaches the root directory of a process.
func Root(pid int) string { return "/proc/" + strconv.Itoa(pid) + "/root" }

func read(dir string) Process {
	name, _ := os.ReadFile(dir + "/comm")
	args, _ := os.ReadFile(dir + "/cmdline")
	written, locked := writtenFiles(dir)
	return Process{
		Name:    strings.TrimSuffix(string(name), "\n"),
		Args:    strings.Split(strings.TrimRight(string(args), "\x00"), "\x00"),
		Dir:     readLink(dir + "/cwd"),
		Written: written,
		Locked:  locked,
	}
}

func writtenFiles(dir string) (written, locked []string) {
	descriptors, _ := os.ReadDir(dir + "/fd")
	for _, descriptor := range descriptors {
		link := dir + "/fd/" + descriptor.Name()
		file := readLink(link)
		if !strings.HasPrefix(file, "/") || !isOpenForWriting(link) || !isNamedRegularFile(link) {
			continue
		}

		written = append(written, file)
		info, _ := os.ReadFile(dir + "/fdinfo/" + descriptor.Name())
		if strings.Contains(string(info), "\nlock:") {
			locked = append(locked, file)
		}
	}
	return written, locked
}

// isOpenForWriting goes by the permissions of a descriptor's link, which show the mode in which the file was opened.
func isOpenForWriting(link string) bool {
	info, err := os.Lstat(link)
	return err == nil && info.Mode().Perm()&unix.S_IWUSR != 0
}

// isNamedRegularFile reports whether a descriptor's link leads to a regular file that has not been deleted. It uses
// cached attributes only, because the server of a network file system may not answer.
func isNamedRegularFile(link string) bool {
	var st unix.Statx_t
	err := unix.Statx(unix.AT_FDCWD, link, unix.AT_STATX_DONT_SYNC, unix.STATX_TYPE|unix.STATX_NLINK, &st)
	return err == nil && st.Mode&unix.S_IFMT == unix.S_IFREG && st.Nlink > 0
}

func readLink(link string) string {
	target, _ := os.Readlink(link)
	return target
}
