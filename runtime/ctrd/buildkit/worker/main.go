// Package worker is BuildKit as a child process of the daemon, on the daemon's containerd.
//
// The worker is PID 1 in its own PID and mount namespaces, so the kernel removes every RUN step and mount when the
// worker exits. The cache is in a separate containerd namespace, which no version of the daemon cleans up. Blobs that
// are shared with an image are stored once. The worker calls back into the daemon through Host.
package worker

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"runtime"
	"strings"

	"github.com/moby/buildkit/session"
	"github.com/sirupsen/logrus"
	"golang.org/x/sys/unix"
	"google.golang.org/grpc/experimental"
)

// Program is the name under which the running program is executed again. It must then call Main.
const Program = "minictl-builder"

// Ready is the line that the worker prints once it serves. Any other line says why it cannot.
const Ready = "ready"

// Namespace is the containerd namespace of the build cache.
const Namespace = "minictl-build"

// CgroupParent is the cgroup above those of RUN steps.
const CgroupParent = "/minictl-build"

// Config is sent as JSON on the worker's standard input. The worker ends when that is closed, as when the daemon is killed.
type Config struct {
	Root        string // the build cache's directory; exists once there is a cache
	State       string // holds the sockets
	Containerd  string // containerd's socket
	Images      string // containerd namespace of the host's images
	Snapshotter string
	Runtime     string // runc or crun
	AppArmor    string // profile of RUN steps; may be empty
}

// Socket returns the path at which the worker serves BuildKit's API.
func (c Config) Socket() string { return filepath.Join(c.State, "buildkit.sock") }

// SessionSocket returns the path at which the worker expects OpenSession.
func (c Config) SessionSocket() string { return filepath.Join(c.State, "session.sock") }

// HostSocket returns the path at which the worker expects ServeHost.
func (c Config) HostSocket() string { return filepath.Join(c.State, "host.sock") }

// Databases returns the directory of BuildKit's databases, which describe the cached layers in containerd. A worker
// that finds the directory gone deletes those layers too.
func (c Config) Databases() string { return filepath.Join(c.Root, c.Snapshotter) }

// scratch returns a path in a tmpfs that only the worker sees, and that disappears when the worker exits.
func (c Config) scratch(name string) string { return filepath.Join(c.State, "scratch", name) }

// The worker inherits the daemon's root directory as this descriptor, its only way to see the daemon's later mounts.
const (
	hostRootFD = 3
	hostRoot   = "/proc/1/fd/3"
)

// When memory runs out, the kernel kills a RUN step first, then the worker, and only then containers or the daemon.
const (
	stepOOMScore   = 1000
	workerOOMScore = "500"
)

// heapFloor is about how much garbage may gather between two collections.
const heapFloor = 32 << 20

// Main is the worker's entry point. A program whose os.Args[0] is Program must call it and exit with its result.
func Main() int {
	fmt.Fprintln(os.Stdout, strings.ReplaceAll(run(context.Background()).Error(), "\n", "; "))
	return 1
}

// run returns only on failure.
func run(ctx context.Context) error {
	if os.Getpid() != 1 {
		return errors.New("only the daemon starts " + Program)
	}

	var cfg Config
	if err := json.NewDecoder(os.Stdin).Decode(&cfg); err != nil {
		return fmt.Errorf("read configuration: %w", err)
	}
	go func() {
		_, _ = io.Copy(io.Discard, os.Stdin)
		os.Exit(0)
	}()

	if err := isolate(cfg); err != nil {
		return err
	}

	// A transfer makes much garbage beside few live objects, which would keep the collector running. This counts as live, and
	// takes no memory itself because it is never written.
	defer runtime.KeepAlive(make([]byte, heapFloor))

	experimental.SetDefaultBufferPool(newBufferPool()) // before any use of gRPC
	logrus.SetLevel(logrus.WarnLevel)
	sessions, err := session.NewManager()
	if err != nil {
		return err
	}
	server, err := newServer(ctx, cfg, sessions)
	if err != nil {
		return err
	}

	api, apiErr := listen(cfg.Socket())
	clients, clientsErr := listen(cfg.SessionSocket())
	if err := errors.Join(apiErr, clientsErr); err != nil {
		return err
	}

	fmt.Fprintln(os.Stdout, Ready)
	failed := make(chan error)
	go func() { failed <- server.Serve(api) }()
	go func() { failed <- serveSessions(ctx, clients, sessions) }()
	return fmt.Errorf("serve: %w", <-failed)
}

func listen(socket string) (net.Listener, error) {
	_ = os.Remove(socket) // an earlier worker may have left it
	return net.Listen("unix", socket)
}

// isolate sets up the mounts of the new namespaces and the OOM score, and unsets systemd's variables.
func isolate(cfg Config) error {
	unix.CloseOnExec(hostRootFD)

	if err := unix.Mount("", "/", "", unix.MS_REC|unix.MS_SLAVE, ""); err != nil {
		return fmt.Errorf("detach mounts from the host's: %w", err)
	}
	if err := unix.Mount("proc", "/proc", "proc", unix.MS_NOSUID|unix.MS_NODEV|unix.MS_NOEXEC, ""); err != nil {
		return fmt.Errorf("mount /proc: %w", err)
	}

	scratch := cfg.scratch("")
	if err := os.MkdirAll(scratch, 0o700); err != nil {
		return err
	}
	if err := unix.Mount("tmpfs", scratch, "tmpfs", 0, "mode=0711"); err != nil {
		return fmt.Errorf("mount %s: %w", scratch, err)
	}

	_ = os.WriteFile("/proc/self/comm", []byte(Program), 0) // top would show "exe"
	return errors.Join(
		os.WriteFile("/proc/self/oom_score_adj", []byte(workerOOMScore), 0),
		os.Setenv("TMPDIR", scratch),
		os.Unsetenv("NOTIFY_SOCKET"), // runc and crun would pass systemd's sockets on
		os.Unsetenv("LISTEN_FDS"),
	)
}
