package upgrade

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"os/user"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"

	"github.com/containerd/errdefs"

	"github.com/minictl/minictl/cluster/data/node"
	"github.com/minictl/minictl/cmd/internal/api"
)

// findProgram returns the unpacked daemon of a release.
func (h Host) findProgram(wanted release) (string, error) {
	self, _ := os.Executable()                                           // builds with uncommitted changes may share a version
	programs, _ := filepath.Glob(filepath.Join(h.Programs, "*/minictl")) // the pattern is valid
	for _, program := range programs {
		if program == self {
			continue
		}
		printed, err := exec.Command(program, "--version").Output()
		if err == nil && strings.TrimSpace(string(printed)) == "minictl version "+wanted.Version {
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

	waiting := api.SwitchStatus{State: api.SwitchWaiting, Installed: h.Version, Version: data.Version, Program: program}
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
	return fmt.Errorf("execute %s: %w", program, syscall.Exec(program, os.Args, os.Environ()))
}

// removeOtherPrograms deletes the unpacked daemons of other builds, unless one of those is installed and has executed this one.
func (h Host) removeOtherPrograms() error {
	self, err := os.Executable()
	if err != nil {
		return err
	}

	var waiting api.SwitchStatus
	if found, _ := readJSON(h.waitingFile(), &waiting); found && waiting.Program == self {
		return nil
	}
	if err := os.Remove(h.waitingFile()); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}

	ownDir := filepath.Dir(self)
	if programs, _ := filepath.EvalSymlinks(h.Programs); filepath.Dir(ownDir) != programs {
		return nil // this daemon runs from memory, or from a plain go build
	}
	entries, err := os.ReadDir(h.Programs)
	for _, entry := range entries {
		if entry.Name() != filepath.Base(ownDir) {
			err = errors.Join(err, os.RemoveAll(filepath.Join(h.Programs, entry.Name())))
		}
	}
	return err
}
