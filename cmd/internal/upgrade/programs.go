package upgrade

import (
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"os/user"
	"path/filepath"
	"strconv"
	"strings"

	"github.com/containerd/errdefs"
	"golang.org/x/sys/unix"

	"github.com/minictl/minictl/cluster/data/node"
	"github.com/minictl/minictl/cmd/internal/api"
)

// findProgram returns the unpacked daemon of a release.
func (h Host) findProgram(wanted release) (string, error) {
	self := h.ownRelease().Program                                       // builds with uncommitted changes may share a version
	programs, _ := filepath.Glob(filepath.Join(h.Programs, "*/minictl")) // the pattern is valid
	for _, program := range programs {
		if program == self {
			continue
		}
		if versionOf(program) == wanted.Version {
			return program, nil
		}
	}

	cure := "install that version again"
	if wanted.Protocol < node.Protocol {
		cure += ", or run `minictl daemon switch` as root on all hosts at once"
	}
	return "", errdefs.ErrFailedPrecondition.WithMessage(fmt.Sprintf(
		"this host's data belongs to minictl %s, whose daemon is no longer in %s: %s", wanted.Version, h.Programs, cure))
}

// versionOf returns a program's version, or "" if it does not run.
func versionOf(program string) string {
	path, done := runnable(program)
	defer done()

	printed, _ := exec.Command(path, "--version").Output()
	return strings.TrimPrefix(strings.TrimSpace(string(printed)), "minictl version ")
}

// runnable returns a path by which a program can be executed until done is called. On a noexec mount, that is a copy in memory.
func runnable(program string) (path string, done func()) {
	content, err := os.Open(program)
	if err != nil {
		return program, func() {} // executing it reports the error
	}
	defer content.Close()

	if unix.Access(program, unix.X_OK) == nil {
		return program, func() {}
	}
	fd, err := unix.MemfdCreate("minictl", unix.MFD_CLOEXEC)
	if err != nil {
		return program, func() {}
	}
	memory := os.NewFile(uintptr(fd), "minictl")
	done = func() { memory.Close() }
	if _, err := io.Copy(memory, content); err != nil {
		return program, done
	}
	return fmt.Sprintf("/proc/self/fd/%d", fd), done
}

// Hold makes the installed client hand its commands to the release that the host's data belongs to, and returns that release's
// program.
func (h Host) Hold() (string, error) {
	data, err := h.dataRelease()
	if err != nil {
		return "", err
	}
	program, err := h.findProgram(data)
	if err != nil {
		return "", err
	}

	// The members of the group minictl run the program too. After a failure, the client refuses changes and says why.
	for _, path := range []string{program, filepath.Dir(program), h.Programs} {
		_ = os.Chmod(path, 0o755)
	}
	_ = letGroupPass(filepath.Dir(h.Programs), h.Group)

	waiting, err := h.Status()
	if err != nil {
		return "", err
	}
	waiting.Program = program
	waiting.Failure = "" // every user may read the file
	if os.MkdirAll(h.ExecRoot, 0o711) == nil && writeJSON(h.waitingFile(), waiting) == nil {
		_ = os.Chmod(h.waitingFile(), 0o644)
	}
	return program, nil
}

// letGroupPass opens a directory of root's for a group to pass through. Other users stay out, because the directory has volumes too.
func letGroupPass(dir, name string) error {
	group, err := user.LookupGroup(name)
	if err != nil {
		return err
	}
	gid, err := strconv.Atoi(group.Gid)
	if err != nil {
		return err
	}

	info, err := os.Stat(dir)
	if err != nil || info.Mode().Perm() != 0o700 { // any other mode is open already, or is the administrator's choice
		return err
	}
	if err := os.Chown(dir, -1, gid); err != nil {
		return err
	}
	return os.Chmod(dir, 0o710)
}

// ExecClustersRelease replaces this process with the same command of the release that the host's data belongs to. It returns only
// on failure.
func (h Host) ExecClustersRelease() error {
	program, err := h.Hold()
	if err != nil {
		return err
	}
	path, done := runnable(program)
	defer done()
	return fmt.Errorf("execute %s: %w", program, unix.Exec(path, os.Args, os.Environ()))
}

// endHold makes the installed client keep its commands, if that is of this release.
func (h Host) endHold() {
	var waiting api.SwitchStatus
	if found, _ := readJSON(h.waitingFile(), &waiting); found && waiting.Installed == h.Version {
		_ = os.Remove(h.waitingFile()) // otherwise the daemon refuses the other client's changes, and says why
	}
}

// removeOtherPrograms deletes the unpacked daemons of all other builds.
func (h Host) removeOtherPrograms() error {
	programs, _ := filepath.EvalSymlinks(h.Programs) // "" if there are none
	own := h.ownRelease().Program
	if filepath.Dir(filepath.Dir(own)) != programs { // this daemon runs from memory, or from a plain go build
		own, _ = h.findProgram(h.ownRelease())
	}
	if own == "" {
		return nil
	}

	entries, err := os.ReadDir(h.Programs)
	for _, entry := range entries {
		if entry.Name() != filepath.Base(filepath.Dir(own)) {
			err = errors.Join(err, os.RemoveAll(filepath.Join(h.Programs, entry.Name())))
		}
	}
	return err
}
