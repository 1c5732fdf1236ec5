package ctrd

import (
	"context"
	"errors"
	"maps"
	"os"
	"path/filepath"
	"slices"

	"github.com/minictl/minictl/runtime/cgroup"
)

// Running returns the containers that an earlier Runtime of cfg left running: those with a shim, or with a bundle and
// processes.
func Running(cfg Config) []string {
	r := offline(cfg)
	var out []string
	for _, id := range r.leftovers() {
		if len(r.shimsOf(id)) > 0 || len(cgroupProcesses(r.cgroupOf(id))) > 0 {
			out = append(out, id)
		}
	}
	return out
}

// CleanUp kills the processes that an earlier Runtime of cfg left and removes their cgroups, without starting
// containerd. It leaves cfg.Root alone. The caller must unmount anything below cfg.State.
func CleanUp(ctx context.Context, cfg Config) error {
	r := offline(cfg)
	var errs []error
	for _, id := range r.leftovers() {
		errs = append(errs, r.purge(ctx, id)) // kills the shim and the container's processes
	}
	for _, path := range append(r.stackCgroups(), filepath.Join("/", r.cfg.CgroupParent)) {
		for _, d := range cgroupDirs(path) {
			_ = os.Remove(d) // another daemon's containers may be in it
		}
	}
	return errors.Join(errs...)
}

// offline returns a Runtime without containerd, good only for finding paths and processes.
func offline(cfg Config) *Runtime {
	if cfg.CgroupParent == "" {
		cfg.CgroupParent = defaultCgroupParent
	}
	return &Runtime{cfg: cfg}
}

// cgroupOf finds the cgroup of a container that may have no task, and so no spec.
func (r *Runtime) cgroupOf(id string) string {
	for _, stack := range r.stackCgroups() {
		if path := filepath.Join(stack, id); len(cgroupDirs(path)) > 0 {
			return path
		}
	}
	return filepath.Join("/", r.cfg.CgroupParent, id)
}

// stackCgroups returns the paths of the stacks' cgroups.
func (r *Runtime) stackCgroups() (paths []string) {
	parent := filepath.Join("/", r.cfg.CgroupParent)
	for _, d := range cgroupDirs(parent) {
		found, _ := filepath.Glob(filepath.Join(d, "*"+cgroup.StackSuffix)) // the pattern is well formed
		for _, stack := range found {
			paths = append(paths, filepath.Join(parent, filepath.Base(stack)))
		}
	}
	slices.Sort(paths)
	return slices.Compact(paths)
}

// leftovers returns the containers that have a bundle (containerd's directory for a task) or a running shim.
func (r *Runtime) leftovers() []string {
	bundles, _ := filepath.Glob(r.bundle("*")) // the pattern is well formed
	var ids []string
	for _, b := range bundles {
		ids = append(ids, filepath.Base(b))
	}
	ids = slices.AppendSeq(ids, maps.Values(r.shims()))
	slices.Sort(ids)
	return slices.Compact(ids)
}
