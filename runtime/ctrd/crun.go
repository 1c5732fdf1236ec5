package ctrd

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"

	specs "github.com/opencontainers/runtime-spec/specs-go"
)

// runsOnCrun reports whether crun has a record of the task.
func (t *Task) runsOnCrun() bool { return exists(filepath.Join(t.rt.cfg.State, crun, Namespace, t.id)) }

// emptyStdinForCrun returns the stdin path for a process without input. With no path, the process gets the host's
// /dev/null itself, and crun before 1.24 makes the process's user the owner of that file. That is harmless only for
// root. For other users the path is given explicitly, which makes the shim copy from it into a pipe instead.
func emptyStdinForCrun(user specs.User) string {
	if user.UID == 0 && user.GID == 0 {
		return ""
	}
	return os.DevNull
}

// mountsHostNull reports whether a container's /dev/null comes from the host, as with -v /dev:/dev.
func mountsHostNull(spec *specs.Spec) bool {
	return slices.ContainsFunc(spec.Mounts, func(m specs.Mount) bool {
		return m.Type != "tmpfs" && (m.Destination == "/dev" || m.Destination == os.DevNull)
	})
}

// notFound is crun's text for a command that the image lacks.
const notFound = "executable file `([^`]*)` not found in \\$PATH: No such file or directory"

// notExecutable matches the texts of crun's releases for a command that is a directory, or lacks the permission to run.
const notExecutable = "(open executable|is not a regular file|exists but it is not executable): Operation not permitted"

// hybridRefused is crun's text on a host whose controllers are partly in cgroup v1 and partly in v2.
const (
	hybridRefused = "cgroups in hybrid mode not supported, drop all controllers from cgroupv2"
	hybridAdvice  = "crun does not support this host's mix of cgroup v1 and v2: install runc, and create the container again"
)

// asRuncError rewrites a crun error to runc's text and leaves other errors unchanged. The engine and docker's clients
// match on that text to distinguish a missing command, a non-executable one and a daemon failure.
func asRuncError(err error) error {
	if err == nil {
		return nil
	}

	text := regexp.MustCompile(notFound).ReplaceAllString(err.Error(), `exec: "$1": executable file not found in $$PATH`)
	text = regexp.MustCompile("the path `([^`]*)` "+notExecutable).ReplaceAllString(text, `exec: "$1": permission denied`)
	text = regexp.MustCompile("chdir to `([^`]*)`").ReplaceAllString(text, `chdir to cwd ("$1") failed`)
	text = regexp.MustCompile("(OCI runtime exec failed: )(exec failed: )?").ReplaceAllString(text, "${1}exec failed: ")
	text = regexp.MustCompile(notExecutable).ReplaceAllString(text, "$1: Permission denied")
	for _, e := range []syscall.Errno{syscall.ENOENT, syscall.EACCES, syscall.ENOTDIR, syscall.EISDIR, syscall.EINVAL} {
		inC := strings.ToUpper(e.Error()[:1]) + e.Error()[1:] // C's strerror capitalizes the text, and Go does not
		text = strings.ReplaceAll(text, ": "+inC, ": "+e.Error())
	}
	if strings.Contains(text, "open mount target") && strings.Contains(text, syscall.ENOTDIR.Error()) {
		text += ": an old crun, such as Debian 12's, cannot mount a single file read-only: install runc, and create the container again"
	}
	text = strings.Replace(text, hybridRefused, hybridAdvice, 1)
	return &reworded{text, err}
}

// explainHookError adds the likely cause to crun's report of a failed hook. A GPU's hooks write to the container's root.
func explainHookError(err error, spec *specs.Spec) error {
	if !spec.Root.Readonly || !strings.Contains(err.Error(), "error executing hook `") {
		return err
	}
	return fmt.Errorf("%w: crun before 1.26 cannot set up a GPU in a read-only container: install runc, and create the container again", err)
}

// reworded wraps an error and replaces its text.
type reworded struct {
	text string
	err  error
}

func (r *reworded) Error() string { return r.text }
func (r *reworded) Unwrap() error { return r.err }
