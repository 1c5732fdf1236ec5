package cni

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/containerd/errdefs"
	"github.com/containernetworking/cni/pkg/invoke"
	"github.com/containernetworking/cni/pkg/types"
	"github.com/containernetworking/cni/pkg/version"

	"github.com/minictl/minictl/runtime/subprocess"
)

// Time limits for a whole plugin list. ADD may have to wait for a DHCP server.
const (
	addTime     = 30 * time.Second
	commandTime = 10 * time.Second // DEL, CHECK, GC, STATUS and VERSION
)

// maxOutput limits each output stream of a plugin, in bytes.
const maxOutput = 1 << 20

// defaultPath is the plugins' PATH if the daemon has none. They need it for programs such as iptables.
const defaultPath = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"

// runner executes plugins in the calling thread's namespaces. They inherit only PATH, because the daemon's environment
// may hold proxy passwords. On timeout a plugin's whole process group is killed.
type runner struct {
	version.PluginDecoder
	log    *slog.Logger
	barred func() error // returns an error while no plugin may run; see Config.Barred
}

var _ invoke.Exec = (*runner)(nil)

// FindInPath finds a plugin's file.
func (r *runner) FindInPath(plugin string, dirs []string) (string, error) {
	path, err := invoke.FindInPath(plugin, dirs)
	if err != nil {
		return "", &pluginError{plugin: plugin, err: fmt.Errorf("it is in none of %s", strings.Join(dirs, ", "))}
	}
	return path, nil
}

// ExecPlugin runs a plugin once. Its errors are pluginErrors.
func (r *runner) ExecPlugin(ctx context.Context, path string, stdin []byte, environ []string) ([]byte, error) {
	if err := r.barred(); err != nil {
		return nil, &pluginError{plugin: filepath.Base(path), err: err}
	}

	var stdout, stderr limited
	cmd := exec.CommandContext(ctx, path)
	cmd.Env = pluginEnv(environ)
	cmd.Dir = "/"
	cmd.Stdin, cmd.Stdout, cmd.Stderr = bytes.NewReader(stdin), &stdout, &stderr

	// The plugin must die with the daemon, or its ADD could race with the next daemon's DEL. Pdeathsig is tied to the
	// parent thread, so the thread must stay alive.
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()

	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true, Pdeathsig: syscall.SIGKILL}
	cmd.Cancel = func() error { return syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) }
	cmd.WaitDelay = time.Second // a child may have left the group and still hold the pipes

	began := time.Now()
	err := subprocess.Run(cmd)
	name, command := filepath.Base(path), commandOf(cmd.Env)
	r.log.Debug("ran a CNI plugin", "plugin", name, "command", command, "took", time.Since(began), "stderr", stderr.buf.String(), "err", err)

	switch {
	case ctx.Err() != nil:
		return nil, &pluginError{plugin: name, command: command, err: context.Cause(ctx)}
	case err != nil:
		return nil, failed(name, command, stdout.buf.Bytes(), stderr.buf.String(), err)
	case stdout.more:
		return nil, &pluginError{plugin: name, command: command, err: fmt.Errorf("it says more than %d bytes", maxOutput)}
	}
	return stdout.buf.Bytes(), nil
}

// pluginEnv reduces libcni's environment to PATH and the CNI variables.
func pluginEnv(environ []string) []string {
	path := os.Getenv("PATH")
	if path == "" {
		path = defaultPath
	}
	out := []string{"PATH=" + path}
	for _, kv := range environ {
		name, _, _ := strings.Cut(kv, "=")
		if slices.Contains([]string{"CNI_COMMAND", "CNI_CONTAINERID", "CNI_NETNS", "CNI_IFNAME", "CNI_ARGS", "CNI_PATH"}, name) {
			out = append(out, kv)
		}
	}
	return out
}

func commandOf(environ []string) string {
	for _, kv := range environ {
		if command, ok := strings.CutPrefix(kv, "CNI_COMMAND="); ok {
			return command
		}
	}
	return ""
}

// limited keeps the first maxOutput bytes.
type limited struct {
	buf  bytes.Buffer // not embedded: io.Copy would call its ReadFrom and bypass Write
	more bool         // output was discarded
}

// Write discards the excess instead of failing, so that the plugin never blocks.
func (l *limited) Write(b []byte) (int, error) {
	keep := b[:min(len(b), maxOutput-l.buf.Len())]
	l.more = l.more || len(keep) < len(b)
	l.buf.Write(keep)
	return len(b), nil
}

// pluginError is the failure of one plugin invocation.
type pluginError struct {
	plugin, command string
	err             error
}

// Error omits the network's name, which networkError adds.
func (e *pluginError) Error() string {
	if e.command == "" {
		return fmt.Sprintf("CNI plugin %s: %v", e.plugin, e.err)
	}
	return fmt.Sprintf("CNI plugin %s: %s: %v", e.plugin, e.command, e.err)
}

// Unwrap returns the cause.
func (e *pluginError) Unwrap() error { return e.err }

// failed builds an error from a failed plugin's output. The specification requires JSON on stdout, but plugins print
// anything on either stream.
func failed(plugin, command string, stdout []byte, stderr string, err error) error {
	var reported types.Error
	if json.Unmarshal(stdout, &reported) != nil || (reported.Msg == "" && reported.Code == 0) {
		text := strings.TrimSpace(strings.TrimSpace(string(stdout)) + "\n" + strings.TrimSpace(stderr))
		if text == "" {
			text = "it says nothing"
		}
		return &pluginError{plugin, command, fmt.Errorf("%s (%w)", clip(text), err)}
	}

	text := clip(reported.Msg)
	if reported.Details != "" {
		text += "; " + clip(reported.Details)
	}
	return &pluginError{plugin, command, fmt.Errorf("%s (code %d)%w", text, reported.Code, class(reported.Code))}
}

// clip truncates a plugin's message.
func clip(s string) string {
	const maxLen = 2000
	if len(s) > maxLen {
		return s[:maxLen] + " …"
	}
	return s
}

// classOnly attaches an error class without adding text.
type classOnly struct{ error }

// Error returns "".
func (classOnly) Error() string { return "" }

// Unwrap returns the class.
func (s classOnly) Unwrap() error { return s.error }

// class maps a CNI error code to an errdefs class (CNI 1.1, "Error"). Codes from 100 up are plugin-specific.
func class(code uint) error {
	switch code {
	case types.ErrIncompatibleCNIVersion, types.ErrUnsupportedField, types.ErrInvalidNetworkConfig:
		return classOnly{errdefs.ErrInvalidArgument}
	case types.ErrTryAgainLater, types.ErrPluginNotAvailable, types.ErrLimitedConnectivity:
		return classOnly{errdefs.ErrUnavailable}
	}
	return classOnly{errdefs.ErrInternal}
}

// networkError adds the network's name to err and strips libcni's wrapping from a pluginError.
func networkError(network string, err error) error {
	var p *pluginError
	if errors.As(err, &p) {
		return fmt.Errorf("network %s: %w", network, p)
	}
	return fmt.Errorf("network %s: CNI: %w", network, err)
}

// withTimeLimit returns a context whose timeout cause names the limit.
func withTimeLimit(ctx context.Context, limit time.Duration) (context.Context, context.CancelFunc) {
	return context.WithTimeoutCause(ctx, limit, fmt.Errorf("it did not end within %s and was killed: %w", limit, context.DeadlineExceeded))
}
