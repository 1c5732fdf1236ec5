package ctrd

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/containerd/containerd/v2/pkg/shim"
	"github.com/prometheus/procfs"

	"github.com/minictl/minictl/runtime/cgroup"
	"github.com/minictl/minictl/runtime/wait"
)

// orphanTimeout bounds the wait for killed processes to exit.
const orphanTimeout = 5 * time.Second

// inherited is the set of containers that predate this Runtime and have had no task since. Only they can have leftovers
// of an interrupted NewTask.
type inherited struct {
	mu  sync.Mutex
	ids map[string]bool
}

// take removes id from the set and reports whether it was present.
func (i *inherited) take(id string) bool {
	i.mu.Lock()
	defer i.mu.Unlock()
	was := i.ids[id]
	delete(i.ids, id)
	return was
}

// inherit records the containers that exist at start-up.
func (r *Runtime) inherit(ctx context.Context) error {
	ids, err := r.Containers(ctx)
	if err != nil {
		return err
	}
	r.inherited.mu.Lock()
	defer r.inherited.mu.Unlock()
	r.inherited.ids = map[string]bool{}
	for _, id := range ids {
		r.inherited.ids[id] = true
	}
	return nil
}

// purgeInherited cleans up after an interrupted NewTask. The container must have no task. It does nothing unless the
// container is in the inherited set.
func (r *Runtime) purgeInherited(ctx context.Context, id string) error {
	if !r.inherited.take(id) {
		return nil
	}
	path := r.cgroupOf(id)
	if err := r.purge(ctx, id); err != nil {
		return fmt.Errorf("clear up after a killed daemon: %w", err)
	}
	r.pruneCgroups(path)
	return nil
}

// purge removes what a daemon killed during NewTask leaves behind: an untracked shim, a half-created runc process, and
// their cgroup.
func (r *Runtime) purge(ctx context.Context, id string) error {
	for end := time.Now().Add(orphanTimeout); ; {
		shims := r.shimsOf(id)
		for _, pid := range shims {
			_ = syscall.Kill(pid, syscall.SIGKILL) // it may have exited already
		}

		path := r.cgroupOf(id)
		err := endCgroup(path)
		if len(shims) == 0 && err == nil {
			return r.removeSockets(ctx, id)
		}

		if time.Now().After(end) {
			return fmt.Errorf("processes %v of container %s do not end: %w",
				append(shims, cgroupProcesses(path)...), id, errors.Join(err, context.DeadlineExceeded))
		}

		if !wait.Sleep(ctx, 10*time.Millisecond) {
			return ctx.Err()
		}
	}
}

// removeSockets removes a shim's stdio socket and, with an embedded containerd, its task socket.
func (r *Runtime) removeSockets(ctx context.Context, id string) error {
	err := removeFile(r.socket(id))
	if r.cfg.External != "" {
		return err
	}
	// This creates nothing. It computes the path that containerd has given the socket.
	address, aerr := shim.CreateSocketAddress(r.ctx(ctx), filepath.Clean(r.cfg.SocketDir), apiSocket(r.cfg), id, false)
	if aerr != nil {
		return errors.Join(err, aerr)
	}
	return errors.Join(err, removeFile(strings.TrimPrefix(address, "unix://")))
}

func removeFile(path string) error {
	if err := os.Remove(path); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}

// shimsOf finds a container's shims.
func (r *Runtime) shimsOf(id string) []int {
	var out []int
	for pid, containerID := range r.shims() {
		if containerID == id {
			out = append(out, pid)
		}
	}
	return out
}

// shims maps the PIDs of this Runtime's shims to their container IDs. It recognizes them by their command line.
func (r *Runtime) shims() map[int]string {
	dir := filepath.Join(r.cfg.Root, "shims") + "/"
	processes, _ := procfs.AllProcs() // a daemon cannot run without /proc
	out := map[int]string{}
	for _, process := range processes {
		args, _ := process.CmdLine() // it may have exited
		i := slices.Index(args, "-id")
		if i > 0 && i+1 < len(args) && strings.HasPrefix(args[0], dir) {
			out[process.PID] = args[i+1]
		}
	}
	return out
}

// cgroupProcesses lists the processes of a cgroup and of those below it, in every hierarchy.
func cgroupProcesses(path string) []int {
	var out []int
	for _, d := range cgroupDirs(path) {
		out = append(out, cgroup.Processes(d)...)
	}

	slices.Sort(out)
	return slices.Compact(out)
}

// endCgroup kills the processes of a cgroup and its descendants, and removes these cgroups in every hierarchy. It fails
// until the processes have exited.
func endCgroup(path string) error {
	var errs []error
	for _, d := range cgroupDirs(path) {
		errs = append(errs, cgroup.Destroy(d))
	}
	return errors.Join(errs...)
}
