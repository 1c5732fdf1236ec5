// Package mounts tells which data a service writes to.
package mounts

import (
	"slices"

	"github.com/moby/moby/api/types/mount"
	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/runtime/container"
)

// Written returns the mounts through which a service writes data that outlives its containers.
func Written(spec swarm.ServiceSpec) []mount.Mount {
	return slices.DeleteFunc(slices.Clone(spec.TaskTemplate.ContainerSpec.Mounts), func(m mount.Mount) bool {
		return m.ReadOnly || m.Source == "" || container.Plumbing(m.Source)
	})
}
