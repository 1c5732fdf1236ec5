package engine

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"

	mobycontainer "github.com/moby/moby/api/types/container"
	"github.com/opencontainers/runtime-spec/specs-go"
	"golang.org/x/sync/singleflight"
	"golang.org/x/sys/unix"

	"github.com/minictl/minictl/cmd/internal/api/apierror"
	"github.com/minictl/minictl/cmd/internal/host/network/discovery"
	"github.com/minictl/minictl/cmd/internal/host/state"
	"github.com/minictl/minictl/cmd/internal/host/state/inventory"
	"github.com/minictl/minictl/cmd/internal/host/storage/volumes"
	"github.com/minictl/minictl/runtime/cdi"
	"github.com/minictl/minictl/runtime/container"
	"github.com/minictl/minictl/runtime/oci"
)

// taskBuilder turns a container's spec into an OCI specification, and into a task that is ready to start.
type taskBuilder struct {
	root       string
	host       oci.Host
	devices    cdi.Registry
	defaults   func() container.Defaults
	containers *inventory.Inventory
	volumes    *volumes.Volumes
	names      *discovery.Names
	runtime    Runtime
	files      Files
	unpackInit func(dir string) (string, error)
	unpacking  singleflight.Group // of the init

	mounter *mounter
	users   *userCache
	logs    *Logs
	stacks  *StackCgroups
}

func newTaskBuilder(cfg Config, mounter *mounter, users *userCache, logs *Logs, stacks *StackCgroups) *taskBuilder {
	return &taskBuilder{
		root:       cfg.Root,
		host:       cfg.Host,
		devices:    cfg.Devices,
		defaults:   cfg.Defaults,
		containers: cfg.Containers,
		volumes:    cfg.Volumes,
		names:      cfg.Names,
		runtime:    cfg.Runtime,
		files:      cfg.Files,
		unpackInit: cfg.Init,
		mounter:    mounter,
		users:      users,
		logs:       logs,
		stacks:     stacks,
	}
}

// ociSpec builds the container's runtime specification.
func (b *taskBuilder) ociSpec(ctx context.Context, r *run, netns, runtime string) (*specs.Spec, []string, error) {
	s := &r.spec
	mounts, err := b.mounter.userMounts(s)
	if err != nil {
		return nil, nil, err
	}

	// The process that is about to start may change the files. The trial container is always new.
	wasPristine := r.c == nil || r.c.Pristine.Swap(false)
	user, home, err := b.users.lookup(ctx, s, wasPristine)
	if err != nil {
		return nil, nil, err
	}

	linked, err := b.names.WithLinkEnv(s)
	if err != nil {
		return nil, nil, err
	}

	placed := *linked
	if placed.HostConfig, r.stack, err = b.stacks.place(ctx, s); err != nil {
		return nil, nil, err
	}
	if r.stack != "" && b.stacks.hasOwnParent(s.HostConfig) {
		r.warnings = append(r.warnings, "stack "+r.stack+" has limits, so the container runs in its cgroup, not in "+s.HostConfig.CgroupParent)
	}

	w := oci.Input{Spec: &placed, User: user, Home: home, Netns: netns, Mounts: mounts, Runtime: runtime, Host: b.host}
	if err := b.addShared(s, &w); err != nil {
		return nil, nil, err
	}

	spec, warnings, err := oci.Build(w)
	if err == nil && runtime == "crun" {
		err = cmp.Or(b.inheritRestrictions(spec.Mounts), b.adaptToImageForCrun(ctx, s, spec))
	}
	return spec, warnings, err
}

// inheritRestrictions adds options such as ro and noexec to each bind whose source has them. crun remounts every bind, which
// drops the options that are not named. runc does that only to a bind with the option ro, so those stay as they are under docker.
func (b *taskBuilder) inheritRestrictions(mounts []specs.Mount) error {
	for i, m := range mounts {
		if m.Type != "bind" || slices.Contains(m.Options, "ro") {
			continue
		}

		restrictions, err := b.volumes.Storage.Restrictions(m.Source)
		if err != nil {
			return err
		}
		mounts[i].Options = slices.Concat(m.Options, restrictions)
	}
	return nil
}

// addShared adds what a container shares with the host or with other containers: devices, namespaces, shared memory, init.
func (b *taskBuilder) addShared(s *container.Spec, w *oci.Input) (err error) {
	h := s.HostConfig
	if w.Devices, err = hostDevices(h); err != nil {
		return err
	}

	if w.BlockDevices, err = blockDevices(&h.Resources); err != nil {
		return err
	}

	if h.PidMode.IsContainer() {
		st, _, err := b.donor("PID", h.PidMode.Container())
		if err != nil {
			return err
		}
		w.PIDNS = fmt.Sprintf("/proc/%d/ns/pid", st.Pid)
	}

	switch {
	case h.IpcMode.IsShareable():
		if w.ShmDir, err = b.mounter.makeShm(s); err != nil {
			return err
		}
	case h.IpcMode.IsContainer():
		st, donor, err := b.donor("IPC", h.IpcMode.Container())
		if err != nil {
			return err
		}
		if !donor.HostConfig.IpcMode.IsShareable() {
			return apierror.Invalid("cannot join IPC of a container %s: non-shareable IPC (hint: use IpcMode:shareable for the donor container)",
				h.IpcMode.Container())
		}
		w.IPCNS, w.ShmDir = fmt.Sprintf("/proc/%d/ns/ipc", st.Pid), b.mounter.shmDir(donor.ID)
	}

	// Only a pid 1 inherits orphans.
	if b.defaults().UsesInit(h) && (h.PidMode == "" || h.PidMode.IsPrivate()) {
		if w.Init, err = b.initProgram(); err != nil {
			return err
		}
	}
	return nil
}

// initProgram returns the path of the init. Containers that start together share one check of the file, or one unpacking.
func (b *taskBuilder) initProgram() (string, error) {
	result, err, _ := b.unpacking.Do("", func() (any, error) { return b.unpackInit(filepath.Join(b.root, "init")) })
	path, _ := result.(string)
	return path, err
}

// donor returns the running container whose namespace another one joins.
func (b *taskBuilder) donor(what, ref string) (state.Status, container.Spec, error) {
	c, err := b.containers.Find(ref)
	if err != nil {
		return state.Status{}, container.Spec{}, err
	}
	st := c.Status()
	switch {
	case st.State == mobycontainer.StateRestarting:
		err = apierror.Conflict("failed to join %s namespace: container %s is restarting, wait until the container is running", what, c.ID)
	case !st.Running():
		err = apierror.Conflict("failed to join %s namespace: container %s is not running: start %s first", what, c.ID, c.Spec().Name)
	}
	return st, c.Spec(), err
}

// shmDir returns where the /dev/shm of an --ipc shareable container is mounted.
// It is on the host, because a mount inside a container cannot be bound into another.
func (mt *mounter) shmDir(id string) string {
	return filepath.Join(mt.execRoot, "shm", state.ShortID(id))
}

func (mt *mounter) makeShm(s *container.Spec) (string, error) {
	dir := mt.shmDir(s.ID)
	mt.removeShm(s.ID)
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return "", fmt.Errorf("make shared memory: %w", err)
	}
	size := s.HostConfig.ShmSize
	if size == 0 {
		size = 64 << 20 // docker's default
	}
	if err := unix.Mount("shm", dir, "tmpfs", unix.MS_NOSUID|unix.MS_NODEV|unix.MS_NOEXEC, "mode=1777,size="+strconv.FormatInt(size, 10)); err != nil {
		return "", fmt.Errorf("make shared memory: %w", err)
	}
	return dir, nil
}

// removeShm unmounts the shared memory. Containers that still use it keep it.
func (mt *mounter) removeShm(id string) {
	dir := mt.shmDir(id)
	if err := unix.Unmount(dir, unix.MNT_DETACH); err != nil && !errors.Is(err, unix.ENOENT) && !errors.Is(err, unix.EINVAL) {
		mt.log.Error("unmount shared memory", "container", id, "err", err)
	}
	if err := os.Remove(dir); err != nil && !errors.Is(err, fs.ErrNotExist) {
		mt.log.Error("remove shared memory", "container", id, "err", err)
	}
}
