// Package oci turns a container's Spec into the OCI runtime specification that runc executes. Callers pass in the
// machine's properties as a Host.
package oci

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/containerd/errdefs"
	mobycontainer "github.com/moby/moby/api/types/container"
	"github.com/opencontainers/runtime-spec/specs-go"

	"github.com/minictl/minictl/runtime/container"
)

// Version is the runtime-spec version stated in every bundle. runc 1.1 and crun 1.8 both refuse newer ones.
const Version = "1.0.2"

// Host holds the properties of the machine that the specification depends on.
type Host struct {
	Rlimits      map[string]specs.POSIXRlimit // the daemon's; exceeding the hard limits needs CAP_SYS_RESOURCE
	Capabilities []string                     // the daemon's bounding set; runc fails on any other capability
	CgroupParent string                       // path below each controller's root
	CgroupV2     bool
	// Missing lists the flags of the limits that the kernel does not support.
	Missing []string
	// UnsupportedArchs lists the architectures whose programs the kernel cannot run.
	UnsupportedArchs []specs.Arch
	// AppArmor is the profile that containers get by default; empty: the kernel has no AppArmor.
	AppArmor string
	// RecursiveReadOnly is set if the kernel can make submounts read-only (mount_setattr(2), Linux 5.12).
	RecursiveReadOnly bool
}

// Input is a container's Spec together with everything that the engine resolved for one run.
type Input struct {
	Spec   *container.Spec
	User   specs.User
	Home   string        // of that user; empty: no HOME is set
	Netns  string        // network namespace file; empty: the host's
	Mounts []specs.Mount // binds, in the order given
	// Devices are host devices to add to the standard ones.
	Devices []Device
	// BlockDevices maps the paths of devices with I/O limits to their numbers.
	BlockDevices map[string]specs.LinuxBlockIODevice
	PIDNS        string // another container's pid namespace file; empty: a new one, or the host's with --pid=host
	IPCNS        string // likewise
	ShmDir       string // host directory to mount at /dev/shm; empty: a private tmpfs
	Init         string // host path of the init that runs the command; empty: the command is pid 1 itself
	Runtime      string // the OCI runtime of this run, which is not the Spec's if that has been uninstalled
	Host         Host
}

// Build returns the runtime specification, and a warning for each setting that was reduced to fit this machine.
func Build(in Input) (s *specs.Spec, warnings []string, err error) {
	c := in.Spec.Config
	clone := *in.Spec.HostConfig
	h := &clone
	dropped := DropMissing(&h.Resources, in.Host) // clears the limits that the kernel lacks, in the clone

	args := in.Spec.Args()
	if len(args) == 0 {
		return nil, nil, fmt.Errorf("no command specified: neither the image nor the command line gives one: %w",
			errdefs.ErrInvalidArgument)
	}

	caps, err := capabilities(h)
	if err != nil {
		return nil, nil, err
	}
	// A container can have neither a capability nor a hard limit beyond the daemon's own.
	caps, unavailable := bound(caps, in.Host.Capabilities, h.Privileged)
	rlimits, clamped := rlimits(h, in.Host.Rlimits)
	warnings = slices.Concat(dropped, unavailable, clamped)

	cwd := c.WorkingDir
	if cwd == "" {
		cwd = "/"
	}

	if in.Init != "" {
		args = append([]string{InitPath, "--"}, args...)
	}

	sec, err := container.NewSecurity(h.SecurityOpt)
	if err != nil {
		return nil, nil, err
	}

	limits := resources(h, in.Host)
	limits.BlockIO = blockIO(h, in.BlockDevices)
	if limits.Devices, err = deviceRules(limits.Devices, h, in.Devices); err != nil {
		return nil, nil, err
	}

	s = &specs.Spec{
		Version:  Version,
		Hostname: in.Spec.Hostname(),
		Root:     &specs.Root{Path: "rootfs", Readonly: h.ReadonlyRootfs},
		Process: &specs.Process{
			Terminal: c.Tty,
			User:     in.User,
			Args:     args,
			Env:      Env(c, in.Home, c.Env),
			Cwd:      cwd,
			Capabilities: &specs.LinuxCapabilities{
				Bounding: caps, Effective: caps, Permitted: caps,
			},
			Rlimits:         rlimits,
			OOMScoreAdj:     &h.OomScoreAdj, // set 0 too, or the container would inherit the shim's score
			NoNewPrivileges: sec.NoNewPrivileges,
			ApparmorProfile: AppArmor(h, sec, in.Host),
		},
		Annotations: h.Annotations,
		Linux: &specs.Linux{
			CgroupsPath: cgroupPath(&in),
			Namespaces:  namespaces(h, &in),
			Resources:   limits,
			Devices:     nodes(in.Devices),
			Sysctl:      sysctls(c, h, in.Netns != ""),
		},
	}

	if h.ConsoleSize[0] > 0 && h.ConsoleSize[1] > 0 {
		s.Process.ConsoleSize = &specs.Box{Height: h.ConsoleSize[0], Width: h.ConsoleSize[1]}
	}
	if h.UTSMode.IsHost() {
		s.Hostname = ""
	}

	s.Process.User.Umask = h.Umask
	s.Mounts = append(defaultMounts(h, sec, in.ShmDir), in.Mounts...)
	s.Linux.RootfsPropagation = rootPropagation(in.Mounts)
	if in.Init != "" {
		s.Mounts = append(s.Mounts, specs.Mount{Destination: InitPath, Type: "bind", Source: in.Init, Options: []string{"bind", "ro"}})
	}
	if err := security(s, h, sec, in.Host, in.Runtime); err != nil {
		return nil, nil, err
	}
	return s, warnings, nil
}

// Env returns a process's environment: docker's PATH, HOSTNAME, TERM (with a terminal) and HOME, overridden by
// requested.
func Env(c *mobycontainer.Config, home string, requested []string) []string {
	env := []string{"PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin", "HOSTNAME=" + c.Hostname}
	if c.Tty {
		env = append(env, "TERM=xterm")
	}
	env = SetEnv(env, requested)
	if home != "" && !slices.ContainsFunc(env, func(kv string) bool { return strings.HasPrefix(kv, "HOME=") }) {
		env = append(env, "HOME="+home)
	}
	return env
}

// SetEnv merges requested into env. As in docker, a name without "=" unsets the variable.
func SetEnv(env, requested []string) []string {
	for _, kv := range requested {
		k, _, set := strings.Cut(kv, "=")
		if !set {
			env = slices.DeleteFunc(env, func(e string) bool { return strings.HasPrefix(e, k+"=") })
			continue
		}
		i := slices.IndexFunc(env, func(e string) bool { return strings.HasPrefix(e, k+"=") })
		if i >= 0 {
			env[i] = kv
		} else {
			env = append(env, kv)
		}
	}
	return env
}

func namespaces(h *mobycontainer.HostConfig, in *Input) []specs.LinuxNamespace {
	ns := []specs.LinuxNamespace{{Type: specs.MountNamespace}}
	if !h.PidMode.IsHost() {
		ns = append(ns, specs.LinuxNamespace{Type: specs.PIDNamespace, Path: in.PIDNS})
	}
	if !h.IpcMode.IsHost() {
		ns = append(ns, specs.LinuxNamespace{Type: specs.IPCNamespace, Path: in.IPCNS})
	}
	if !h.UTSMode.IsHost() {
		ns = append(ns, specs.LinuxNamespace{Type: specs.UTSNamespace})
	}

	if in.Netns != "" {
		ns = append(ns, specs.LinuxNamespace{Type: specs.NetworkNamespace, Path: in.Netns})
	}

	// docker's default: a cgroup namespace of its own on v2, the host's on v1.
	if h.CgroupnsMode.IsPrivate() || in.Host.CgroupV2 && !h.CgroupnsMode.IsHost() {
		ns = append(ns, specs.LinuxNamespace{Type: specs.CgroupNamespace})
	}
	return ns
}

// InitPath is where docker's containers have their init, and tools look for it.
const InitPath = "/sbin/docker-init"

func defaultMounts(h *mobycontainer.HostConfig, sec container.Security, shmDir string) []specs.Mount {
	ro := "ro"
	if h.Privileged {
		ro = "rw"
	}

	cgroups := ro
	if sec.WritableCgroups {
		cgroups = "rw"
	}

	shm := "size=" + strconv.FormatInt(cmp.Or(h.ShmSize, shmSize), 10)
	m := []specs.Mount{
		{Destination: "/proc", Type: "proc", Source: "proc", Options: []string{"nosuid", "noexec", "nodev"}},
		{Destination: "/dev", Type: "tmpfs", Source: "tmpfs", Options: []string{"nosuid", "strictatime", "mode=755", "size=65536k"}},
		{
			Destination: "/dev/pts",
			Type:        "devpts",
			Source:      "devpts",
			Options:     []string{"nosuid", "noexec", "newinstance", "ptmxmode=0666", "mode=0620", "gid=5"},
		},
		{Destination: "/sys", Type: "sysfs", Source: "sysfs", Options: []string{"nosuid", "noexec", "nodev", ro}},
		{Destination: "/sys/fs/cgroup", Type: "cgroup", Source: "cgroup", Options: []string{cgroups, "nosuid", "noexec", "nodev"}},
		{Destination: "/dev/mqueue", Type: "mqueue", Source: "mqueue", Options: []string{"nosuid", "noexec", "nodev"}},
	}

	if h.IpcMode.IsHost() {
		shmDir = "/dev/shm"
	}

	switch {
	case h.IpcMode.IsNone():
	case shmDir != "":
		m = append(m, specs.Mount{Destination: "/dev/shm", Type: "bind", Source: shmDir, Options: []string{"rbind", "rprivate"}})
	default:
		m = append(m,
			specs.Mount{
				Destination: "/dev/shm",
				Type:        "tmpfs",
				Source:      "shm",
				Options:     []string{"nosuid", "noexec", "nodev", "mode=1777", shm},
			})
	}
	return m
}

// ExecInput describes an additional process in a running container.
type ExecInput struct {
	Args, Env []string
	Cwd       string
	TTY       bool
	User      specs.User
	Home      string
	Host      Host
	Devices   container.DeviceAccess // the variables and groups that devices such as GPUs gave the main process
	// Privileged gives the process all capabilities, whatever its container has.
	Privileged bool
}

// Exec returns the process of an exec, which inherits the container's environment, working directory, capabilities and
// limits.
func Exec(s *container.Spec, in ExecInput) (*specs.Process, error) {
	caps, err := capabilities(s.HostConfig)
	if err != nil {
		return nil, err
	}
	if in.Privileged {
		caps = allCapabilities()
	}

	// The warnings of bound and rlimits are dropped. Build has returned those about the container's settings.
	caps, _ = bound(caps, in.Host.Capabilities, s.HostConfig.Privileged)
	sec, err := container.NewSecurity(s.HostConfig.SecurityOpt)
	if err != nil {
		return nil, err
	}

	limits, _ := rlimits(s.HostConfig, in.Host.Rlimits)
	cwd := in.Cwd
	if cwd == "" {
		cwd = s.Config.WorkingDir
	}
	if cwd == "" {
		cwd = "/"
	}

	c := *s.Config
	c.Tty = in.TTY
	user := in.User
	user.Umask = s.HostConfig.Umask
	user.AdditionalGids = slices.Concat(user.AdditionalGids, in.Devices.Groups)

	return &specs.Process{
		Terminal: in.TTY, User: user, Args: in.Args, Cwd: cwd, Rlimits: limits,
		Env:             Env(&c, in.Home, slices.Concat(c.Env, in.Devices.Env, in.Env)),
		Capabilities:    &specs.LinuxCapabilities{Bounding: caps, Effective: caps, Permitted: caps},
		OOMScoreAdj:     &s.HostConfig.OomScoreAdj,
		NoNewPrivileges: sec.NoNewPrivileges,
		ApparmorProfile: AppArmor(s.HostConfig, sec, in.Host),
	}, nil
}
