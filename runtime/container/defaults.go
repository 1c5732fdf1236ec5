package container

import (
	"net/netip"
	"slices"
	"strings"

	"github.com/moby/moby/api/types/container"
)

// Defaults are the daemon's configured defaults for new containers.
type Defaults struct {
	Ulimits         []*container.Ulimit
	ShmSize         int64 // bytes; 0 means docker's default
	IPC             container.IpcMode
	Cgroupns        container.CgroupnsMode
	CgroupParent    string
	Runtime         string // the OCI runtime; "" leaves the choice to the host
	Init            bool
	NoNewPrivileges bool
	Seccomp         string // a profile's text, "unconfined", or "" for the default profile
	StopTimeout     *int   // seconds
	// HostGateway replaces host-gateway in --add-host. If empty, the host's address on the container's network is used.
	HostGateway []netip.Addr
}

// Fill applies the defaults to unset fields.
func (d Defaults) Fill(c *container.Config, h *container.HostConfig) {
	for _, u := range d.Ulimits {
		if !slices.ContainsFunc(h.Ulimits, func(own *container.Ulimit) bool { return own != nil && own.Name == u.Name }) {
			h.Ulimits = append(h.Ulimits, u)
		}
	}

	orElse(&h.ShmSize, d.ShmSize)
	orElse(&h.IpcMode, d.IPC)
	orElse(&h.CgroupnsMode, d.Cgroupns)
	orElse(&h.CgroupParent, d.CgroupParent)
	orElse(&h.Runtime, d.Runtime)
	if c.StopTimeout == nil {
		c.StopTimeout = d.StopTimeout
	}

	d.fillSecurity(h)
	h.ExtraHosts = d.Hosts(h.ExtraHosts)
}

// UsesInit reports whether a container starts with an init. If h.Init is unset, the daemon's current default applies.
func (d Defaults) UsesInit(h *container.HostConfig) bool {
	if h.Init == nil {
		return d.Init
	}
	return *h.Init
}

func orElse[T comparable](own *T, def T) {
	var zero T
	if *own == zero {
		*own = def
	}
}

// fillSecurity adds the default security options that the container does not set itself. It leaves a privileged
// container without a seccomp profile, as docker does.
func (d Defaults) fillSecurity(h *container.HostConfig) {
	hasOpt := func(what string) bool {
		return slices.ContainsFunc(h.SecurityOpt, func(o string) bool {
			return o == what || strings.HasPrefix(o, what+"=") || strings.HasPrefix(o, what+":")
		})
	}
	if d.NoNewPrivileges && !hasOpt("no-new-privileges") {
		h.SecurityOpt = append(h.SecurityOpt, "no-new-privileges")
	}
	if d.Seccomp != "" && !h.Privileged && !hasOpt("seccomp") {
		h.SecurityOpt = append(h.SecurityOpt, "seccomp="+d.Seccomp)
	}
}

// Hosts replaces host-gateway in --add-host entries with the addresses of HostGateway, if any.
func (d Defaults) Hosts(entries []string) (out []string) {
	if len(d.HostGateway) == 0 {
		return entries
	}
	for _, entry := range entries {
		name, addr, _ := strings.Cut(entry, ":")
		if addr != hostGateway {
			out = append(out, entry)
			continue
		}
		for _, a := range d.HostGateway {
			out = append(out, name+":"+a.String())
		}
	}
	return out
}

// Check validates the defaults.
func (d Defaults) Check() error {
	if err := validateUlimits(d.Ulimits); err != nil {
		return err
	}
	if d.IPC != "" && d.IPC != container.IPCModePrivate && d.IPC != container.IPCModeShareable {
		return invalidf("IPC mode %q is not supported as default value; use \"shareable\" or \"private\"", d.IPC)
	}
	if d.Cgroupns != "" && !d.Cgroupns.IsPrivate() && !d.Cgroupns.IsHost() {
		return invalidf("cgroup namespace mode %q is not supported as default value; use \"host\" or \"private\"", d.Cgroupns)
	}

	if !knownRuntime(d.Runtime) {
		return invalidf("default-runtime: %s is not supported; use \"runc\" or \"crun\"", d.Runtime)
	}
	if d.ShmSize < 0 || d.StopTimeout != nil && *d.StopTimeout < 0 {
		return invalidf("default-shm-size and default-stop-timeout cannot be negative")
	}
	return nil
}
