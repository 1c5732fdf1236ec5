package stackfile

import (
	"cmp"
	"fmt"
	"io/fs"
	"slices"
	"strconv"
	"strings"

	"github.com/docker/go-units"
	"github.com/moby/moby/api/types/mount"
	"github.com/moby/moby/api/types/swarm"
)

// Confinement has the keys of a service that docker's command drops, although a spec can express them. Without them, files would go to
// a disk, and a process could gain privileges.
type Confinement struct {
	tmpfs           []mount.Mount
	noNewPrivileges bool
}

// Apply adds the keys to a service's spec.
func (c Confinement) Apply(spec *swarm.ServiceSpec) {
	container := spec.TaskTemplate.ContainerSpec
	for _, m := range c.tmpfs {
		// A file that is also for docker's client may list it under volumes too.
		isSame := func(other mount.Mount) bool { return other.Type == m.Type && other.Target == m.Target }
		if !slices.ContainsFunc(container.Mounts, isSame) {
			container.Mounts = append(container.Mounts, m)
		}
	}
	if c.noNewPrivileges {
		container.Privileges = cmp.Or(container.Privileges, &swarm.Privileges{})
		container.Privileges.NoNewPrivileges = true
	}
}

// Confinements returns the services' confinements, by the services' names in a stack. The files add up, and the last one wins.
func (s *Stack) Confinements(stack string) (map[string]Confinement, error) {
	services := map[string]Confinement{}
	for _, service := range s.find("services.*") {
		name := stack + "_" + service.key
		c := services[name]
		for _, key := range service.find("tmpfs") {
			for _, item := range key.texts() {
				m, err := parseTmpfs(item.text())
				if err != nil {
					return nil, fmt.Errorf("%s: %w", item.path, err)
				}
				c.tmpfs = append(slices.DeleteFunc(c.tmpfs, func(earlier mount.Mount) bool { return earlier.Target == m.Target }), m)
			}
		}
		for _, item := range service.find("security_opt.*") {
			if key, value := securityOption(item); key == optionNoNewPrivileges {
				isOn, err := strconv.ParseBool(cmp.Or(value, "true"))
				if err != nil {
					return nil, fmt.Errorf("%s: invalid value %q: use true or false", item.path, value)
				}
				c.noNewPrivileges = isOn
			}
		}
		services[name] = c
	}
	return services, nil
}

// parseTmpfs reads PATH[:OPTION,...].
func parseTmpfs(text string) (mount.Mount, error) {
	target, list, _ := strings.Cut(text, ":")
	m := mount.Mount{Type: mount.TypeTmpfs, Target: target, TmpfsOptions: &mount.TmpfsOptions{}}
	for option := range strings.SplitSeq(list, ",") {
		var err error
		switch key, value, _ := strings.Cut(option, "="); key {
		case "", "rw", "nosuid", "nodev": // the defaults
		case "ro":
			m.ReadOnly = true
		case "exec", "noexec":
			m.TmpfsOptions.Options = [][]string{{key}}
		case "size":
			m.TmpfsOptions.SizeBytes, err = units.RAMInBytes(value)
		case "mode":
			var mode uint64
			mode, err = strconv.ParseUint(value, 8, 12)
			m.TmpfsOptions.Mode = fs.FileMode(mode)
		default:
			return m, fmt.Errorf("a stack's tmpfs cannot have the option %q: remove it, or use minictl deploy", option)
		}
		if err != nil {
			return m, fmt.Errorf("invalid option %q: write it as size=64m or mode=1777", option)
		}
	}
	return m, nil
}

const optionNoNewPrivileges = "no-new-privileges"

// securityOption splits an item of security_opt, which is KEY, KEY=VALUE or KEY:VALUE.
func securityOption(item node) (key, value string) {
	text := item.text()
	if i := strings.IndexAny(text, "=:"); i >= 0 {
		return text[:i], text[i+1:]
	}
	return text, ""
}

// namesProfile reports whether an item of security_opt confines a container in a way of its own. One that lifts a limit does not.
func namesProfile(item node) bool {
	key, value := securityOption(item)
	return key != optionNoNewPrivileges && key != "writable-cgroups" && !slices.Contains([]string{"unconfined", "disable", "builtin"}, value)
}

// isNotHost reports whether a namespace's mode is set, and asks for more than the host's namespace.
func isNotHost(n node) bool { return n.text() != "" && n.text() != "host" }
