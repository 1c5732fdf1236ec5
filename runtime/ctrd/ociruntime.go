package ctrd

import (
	"context"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/containerd/errdefs"
)

// The supported OCI runtimes. The first one installed is the default, so a host that has been running on runc stays on it when
// another package brings crun. New hosts are given only one of them.
const (
	runc = "runc"
	crun = "crun"
)

// OCIRuntime is an installed OCI runtime.
type OCIRuntime struct {
	Name    string
	Path    string
	Version string   // such as "1.1.5+ds1"; "" if unknown
	Escapes []string // CVEs of its known container escapes
}

// AllowsBreakout reports whether one of the runtime's flaws gives more than limited write access to the host.
// limitedEscape (runc) and crunEscape are the two CVEs that give no more than that.
func (o OCIRuntime) AllowsBreakout() bool {
	return slices.ContainsFunc(o.Escapes, func(cve string) bool { return cve != limitedEscape && cve != crunEscape })
}

// Warning returns advice to update a vulnerable runtime, or "".
func (o OCIRuntime) Warning() string {
	if len(o.Escapes) == 0 {
		return ""
	}

	harm := "lets what runs in a container break out of it"
	if !o.AllowsBreakout() {
		harm = "gives a malicious image limited write access to the host"
	}
	safe := safeRunc
	if o.Name == crun {
		safe = safeCrun
	}
	return fmt.Sprintf("%s %s %s (%s): update it, to %s or newer",
		o.Name, o.Version, harm, strings.Join(o.Escapes, ", "), safe)
}

// OCIRuntimes returns the installed OCI runtimes, the default first.
func (r *Runtime) OCIRuntimes(ctx context.Context) []OCIRuntime {
	var out []OCIRuntime
	for _, name := range []string{runc, crun} {
		path, err := exec.LookPath(name)
		if err != nil {
			continue
		}
		o, err := r.oci.inspect(ctx, name, path)
		if err != nil {
			r.log.Debug("cannot ask the OCI runtime for its version", "runtime", name, "err", err)
		}
		out = append(out, o)
	}
	return out
}

// ociRuntimes caches each runtime's version until its binary changes.
type ociRuntimes struct {
	mu    sync.Mutex
	known map[string]knownOCI // by path
}

type knownOCI struct {
	file fs.FileInfo
	info OCIRuntime
}

// inspect returns the version and the known escapes of the runtime at path. Name and Path are set even on error.
func (k *ociRuntimes) inspect(ctx context.Context, name, path string) (OCIRuntime, error) {
	k.mu.Lock()
	defer k.mu.Unlock()

	file, err := os.Stat(path)
	if err != nil {
		return OCIRuntime{Name: name, Path: path}, err
	}
	if was, ok := k.known[path]; ok && os.SameFile(was.file, file) && was.file.ModTime().Equal(file.ModTime()) {
		return was.info, nil
	}

	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), 5*time.Second)
	defer cancel()
	text, err := exec.CommandContext(ctx, path, "--version").Output()
	info := OCIRuntime{Name: name, Path: path, Version: parseOCIVersion(name, string(text))}
	findEscapes := escapes
	if name == crun {
		findEscapes = crunEscapes
	}
	// Distributions backport fixes without changing the version, so a CVE in the package's changelog counts as fixed.
	info.Escapes = findEscapes(info.Version, func() string { return changelog(ctx, name, path, string(text)) })

	if ctx.Err() != nil { // do not cache a timeout: the host may only be busy
		return info, err
	}

	if k.known == nil {
		k.known = map[string]knownOCI{}
	}
	k.known[path] = knownOCI{file, info}
	return info, err
}

// parseOCIVersion reads the first line of what --version prints, "runc version 1.1.5+ds1".
func parseOCIVersion(name, out string) string {
	line, _, _ := strings.Cut(out, "\n")
	return strings.TrimSpace(strings.TrimPrefix(line, name+" version "))
}

// FindOCI returns the OCI runtime to use; an empty name selects the default. It checks that the runtime is installed,
// because docker's clients would mistake containerd's error for a missing container command and exit with 127.
func FindOCI(name string) (string, error) {
	asked := []string{name}
	if name == "" {
		asked = []string{runc, crun}
	}
	for _, program := range asked {
		if _, err := exec.LookPath(program); err == nil {
			return program, nil
		}
	}

	advice := ""
	if command := InstallCommand(name); command != "" {
		advice = fmt.Sprintf(", with %q", command)
	}
	return "", fmt.Errorf("%s is not installed on this host: install it%s, and try again: %w",
		strings.Join(asked, " or "), advice, errdefs.ErrUnavailable)
}

// InstallCommand returns the command that installs the named OCI runtime, or for "" the distribution's usual one. It is empty on
// an unknown distribution.
func InstallCommand(name string) string {
	osRelease, _ := os.ReadFile("/etc/os-release")
	return installCommand(string(osRelease), name)
}

// installCommand is InstallCommand for the given contents of os-release(5).
func installCommand(osRelease, name string) string {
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
		case "amzn": // like Fedora, but its own container stack uses runc
			command = "dnf install"
		case "fedora", "rhel", "centos":
			command, usual = "dnf install", crun // RHEL 10 dropped runc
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
		return command + " " + name
	}
	return ""
}

// WarnOfEscapes logs a warning for each vulnerable OCI runtime.
func (r *Runtime) WarnOfEscapes() {
	for _, o := range r.OCIRuntimes(r.life) {
		if w := o.Warning(); w != "" {
			r.log.Warn("update the OCI runtime", "err", w)
		}
	}
}
