package api

import (
	"path"
	"slices"
	"strings"

	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/pkg/shellword"
)

// ServiceMount names a mount as --switch-storage does: SERVICE:PATH, with the service's name in the compose file and the path in
// its containers. A volume's name stands in for a path that is not known. SERVICE alone stands for all of the service's mounts.
type ServiceMount string

// MountAt returns the name of a service's mount at target, or of all its mounts if target is "".
func MountAt(spec swarm.ServiceSpec, target string) ServiceMount {
	service := strings.TrimPrefix(spec.Name, spec.Labels[LabelStack]+"_")
	if target == "" {
		return ServiceMount(service)
	}
	return ServiceMount(service + ":" + path.Clean(target))
}

// MountOf returns the name of a service's first mount of a volume or a host's path, and reports whether the spec shows one.
func MountOf(spec swarm.ServiceSpec, source string) (_ ServiceMount, isMounted bool) {
	for _, m := range spec.TaskTemplate.ContainerSpec.Mounts {
		if m.Source == source {
			return MountAt(spec, m.Target), true
		}
	}
	return MountAt(spec, source), false
}

// MountsOf returns the names under which services mount a volume, sorted.
func MountsOf(specs []swarm.ServiceSpec, volume string) (mounts []ServiceMount) {
	for _, spec := range specs {
		if m, isMounted := MountOf(spec, volume); isMounted {
			mounts = append(mounts, m)
		}
	}
	slices.Sort(mounts)
	return mounts
}

// Flag returns the flag that allows the mount to switch, for pasting into a shell.
func (m ServiceMount) Flag() string { return "--switch-storage=" + shellword.Quote(string(m)) }

// FlagForVolume returns the flag that lets a project's files replace those of a volume. One of the volume's mounts is enough.
func FlagForVolume(specs []swarm.ServiceSpec, volume string) string {
	if mounts := MountsOf(specs, volume); len(mounts) > 0 {
		return mounts[0].Flag()
	}
	return "--switch-storage=SERVICE:PATH"
}

// StorageConsent says which paths that have data may get other storage.
type StorageConsent struct {
	// SwitchStorage allows that for the whole stack.
	SwitchStorage bool `json:",omitempty"`
	// SwitchMounts allows it for some mounts.
	SwitchMounts []ServiceMount `json:",omitempty"`
}

// Allows reports whether a mount may get other storage.
func (c StorageConsent) Allows(m ServiceMount) bool {
	service, _, _ := strings.Cut(string(m), ":")
	return c.SwitchStorage || slices.Contains(c.SwitchMounts, m) || slices.Contains(c.SwitchMounts, ServiceMount(service))
}
