package planning

import (
	"path"
	"slices"
	"strings"

	"github.com/moby/moby/api/types/mount"
	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/pkg/xslices"
)

// warnOfRoot tells the user if a step gives root on its host to a service that did not have it. current is nil for a new service.
func (st *Step) warnOfRoot(current *swarm.Service) {
	settings := rootSettings(st.Spec)
	hadRoot := current != nil && len(rootSettings(current.Spec)) > 0
	if len(settings) > 0 && !hadRoot {
		st.Reasons = append(st.Reasons, "it gets root on its host, through "+strings.Join(settings, ", "))
	}
}

// rootCapabilities are those with which a process can leave its container.
var rootCapabilities = []string{"ALL", "SYS_ADMIN", "SYS_MODULE", "SYS_RAWIO", "DAC_READ_SEARCH"}

// rootSettings names the well-known settings by which a service can take over its host. It informs a plan, and is no security boundary.
func rootSettings(spec swarm.ServiceSpec) (settings []string) {
	options, _ := api.RunOptionsOf(spec.TaskTemplate) // the API refuses invalid options
	isPrivileged := func(hook api.Hook) bool { return hook.Privileged }
	if options.HostConfig.Privileged {
		settings = append(settings, "privileged")
	} else if slices.ContainsFunc(slices.Concat(options.PostStart, options.PreStop), isPrivileged) {
		settings = append(settings, "a privileged hook")
	}
	if options.HostConfig.PidMode.IsHost() {
		settings = append(settings, "pid: host")
	}

	for _, capability := range slices.Concat(spec.TaskTemplate.ContainerSpec.CapabilityAdd, options.HostConfig.CapAdd) {
		if name := strings.TrimPrefix(strings.ToUpper(capability), "CAP_"); slices.Contains(rootCapabilities, name) {
			settings = append(settings, "cap_add: "+name)
		}
	}
	for _, m := range ServiceFromSpec(spec).Mounts() {
		if m.Type != mount.TypeBind {
			continue
		}
		source := path.Clean(m.Source)
		if hasDaemonSocket(source) || !m.ReadOnly && controlsHost(source) {
			settings = append(settings, "the mount of "+source)
		}
	}
	return xslices.AppendUnique(nil, settings)
}

// hasDaemonSocket reports whether a host's path is the socket of a daemon that runs containers, or its directory. A read-only mount does
// not limit what a socket accepts.
func hasDaemonSocket(source string) bool {
	sockets := []string{"docker.sock", "minictl.sock", "containerd.sock"}
	directories := []string{"/run", "/run/minictl", "/run/containerd"}
	return slices.Contains(sockets, path.Base(source)) || slices.Contains(directories, strings.TrimPrefix(source, "/var"))
}

// controlsHost reports whether whoever can write to a host's path can have the host run a program as root.
func controlsHost(source string) bool {
	// An application may have a directory of its own below these, such as /etc/letsencrypt or /root/data.
	exact := []string{
		"/", "/dev", "/etc", "/etc/crontab", "/etc/passwd", "/etc/shadow", "/etc/sudoers", "/lib", "/proc", "/root", "/sys", "/usr",
		"/usr/lib", "/usr/local", "/var", "/var/lib", "/var/lib/docker", "/var/lib/minictl",
	}
	trees := []string{
		"/bin", "/boot", "/etc/cron.d", "/etc/ssh", "/etc/sudoers.d", "/etc/systemd", "/root/.ssh", "/sbin", "/usr/bin", "/usr/local/bin",
		"/usr/sbin", "/var/spool/cron",
	}
	isInside := func(tree string) bool { return strings.HasPrefix(source+"/", tree+"/") }
	return slices.Contains(exact, source) || slices.ContainsFunc(trees, isInside)
}
