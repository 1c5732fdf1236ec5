package ctrd

import (
	"context"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"strings"
	"sync"
	"time"

	"github.com/containerd/errdefs"
)

// The programs that make containers as the OCI specification says. One of them is all that containers need besides our own;
// the first that is there is the default.
const (
	runc = "runc"
	crun = "crun"
)

// OCIRuntime is one of them, as this host has it.
type OCIRuntime struct {
	Name    string
	Path    string
	Version string   // such as "1.1.5+ds1"; "" when the program does not say
	Escapes []string // the CVE numbers of known ways out of its containers
}

// Warning says why to update the program; "" is the usual case.
func (o OCIRuntime) Warning() string {
	if len(o.Escapes) == 0 {
		return ""
	}
	return fmt.Sprintf("%s %s lets what runs in a container break out of it (%s): update it, to %s or newer", o.Name, o.Version, strings.Join(o.Escapes, ", "), safeRunc)
}

// OCIRuntimes are those that this host has, the default first.
func (r *Runtime) OCIRuntimes(ctx context.Context) []OCIRuntime {
	var out []OCIRuntime
	for _, name := range []string{runc, crun} {
		path, err := exec.LookPath(name)
		if err != nil {
			continue
		}
		o, err := r.oci.ask(ctx, name, path)
		if err != nil {
			r.log.Debug("cannot ask the OCI runtime for its version", "runtime", name, "err", err)
		}
		out = append(out, o)
	}
	return out
}

// ociRuntimes remembers what the programs have said, for as long as their files stay the same.
type ociRuntimes struct {
	mu    sync.Mutex
	known map[string]knownOCI // by path
}

type knownOCI struct {
	file fs.FileInfo
	said OCIRuntime
}

func (k *ociRuntimes) ask(ctx context.Context, name, path string) (OCIRuntime, error) {
	k.mu.Lock()
	defer k.mu.Unlock()

	file, err := os.Stat(path)
	if err != nil {
		return OCIRuntime{Name: name, Path: path}, err
	}
	if was, ok := k.known[path]; ok && os.SameFile(was.file, file) && was.file.ModTime().Equal(file.ModTime()) {
		return was.said, nil
	}

	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), 5*time.Second)
	defer cancel()
	text, err := exec.CommandContext(ctx, path, "--version").Output()
	said := OCIRuntime{Name: name, Path: path, Version: parseOCIVersion(name, string(text))}
	if name == runc {
		said.Escapes = escapes(said.Version, func() string { return changelog(ctx, path, string(text)) })
	}

	if k.known == nil {
		k.known = map[string]knownOCI{}
	}
	k.known[path] = knownOCI{file, said}
	return said, err
}

// parseOCIVersion reads the first line of what --version prints, "runc version 1.1.5+ds1".
func parseOCIVersion(name, out string) string {
	line, _, _ := strings.Cut(out, "\n")
	return strings.TrimSpace(strings.TrimPrefix(line, name+" version "))
}

// findOCI gives the program for a container that asks for name, or for none in particular. Without it containerd's text
// would name the program as docker's clients expect the container's own command to be named: they would answer with 127.
func findOCI(name string) (string, error) {
	asked := []string{name}
	if name == "" {
		asked = []string{runc, crun}
	}
	for _, program := range asked {
		if _, err := exec.LookPath(program); err == nil {
			return program, nil
		}
	}

	osRelease, _ := os.ReadFile("/etc/os-release") // without it the advice is less precise
	return "", fmt.Errorf("%s is not installed on this host: install it%s, and try again: %w",
		strings.Join(asked, " or "), installAdvice(string(osRelease), name), errdefs.ErrUnavailable)
}

// installAdvice is the command that installs an OCI runtime on a system with this /etc/os-release (os-release(5)): the one
// named, or the one that the system has for certain.
func installAdvice(osRelease, name string) string {
	fields := map[string]string{}
	for line := range strings.Lines(osRelease) {
		key, value, _ := strings.Cut(strings.TrimSpace(line), "=")
		fields[key] = strings.Trim(value, `"'`)
	}

	for _, id := range strings.Fields(fields["ID"] + " " + fields["ID_LIKE"]) {
		command, usual := "", runc
		switch id {
		case "debian", "ubuntu":
			command = "apt-get install"
		case "fedora", "rhel", "centos":
			command, usual = "dnf install", crun // from 10 on RHEL has no runc
		case "suse", "opensuse":
			command = "zypper install"
		case "alpine":
			command = "apk add"
		case "arch":
			command = "pacman -S"
		default:
			continue
		}

		if name == "" {
			name = usual
		}
		return fmt.Sprintf(", with %q", command+" "+name)
	}
	return ""
}

// WarnOfEscapes tells the log what info tells whoever asks.
func (r *Runtime) WarnOfEscapes() {
	for _, o := range r.OCIRuntimes(r.life) {
		if w := o.Warning(); w != "" {
			r.log.Warn("update the OCI runtime", "err", w)
		}
	}
}
