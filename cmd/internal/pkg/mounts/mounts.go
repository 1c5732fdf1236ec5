// Package mounts tells which data a service writes to.
package mounts

import (
	"fmt"
	"path"
	"slices"
	"strings"

	"github.com/moby/moby/api/types/mount"
	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/runtime/container"
)

// CheckRename returns an error if a new service looks like an orphan of its stack under another name: it writes to the
// same data at the same path. A host cannot tell an orphan from a service that shares on purpose, and sees no writer on another host.
func CheckRename(orphan, created swarm.ServiceSpec) error {
	if r := orphan.Mode.Replicated; orphan.Mode.ReplicatedJob != nil || orphan.Mode.GlobalJob != nil || r != nil && r.Replicas != nil && *r.Replicas == 0 {
		return nil
	}

	for _, m := range Written(created) {
		if slices.ContainsFunc(Written(orphan), func(o mount.Mount) bool { return sameFiles(o, m) || sameFiles(m, o) }) {
			return fmt.Errorf("%s would write to %s beside %s, which the files no longer have: "+
				"add --prune to remove %[3]s, or deploy the files of both at once if they are to share it", created.Name, m.Source, orphan.Name)
		}
	}
	return nil
}

// sameFiles reports whether what inner mounts is at the same path through outer.
func sameFiles(outer, inner mount.Mount) bool {
	below, inside := strings.CutPrefix(path.Clean(inner.Target)+"/", path.Clean(outer.Target)+"/")
	return inside && path.Join(origin(outer), below) == origin(inner)
}

// origin returns a mount's path on the host, or else that below its volume's name.
func origin(m mount.Mount) string {
	o := m.VolumeOptions
	switch {
	case o == nil:
		return path.Clean(m.Source)
	case o.DriverConfig != nil && path.IsAbs(o.DriverConfig.Options["device"]):
		return path.Join(o.DriverConfig.Options["device"], o.Subpath)
	}
	return path.Join(m.Source, o.Subpath)
}

// Written returns the mounts through which a service writes data that outlives its containers.
func Written(spec swarm.ServiceSpec) []mount.Mount {
	return slices.DeleteFunc(slices.Clone(spec.TaskTemplate.ContainerSpec.Mounts), func(m mount.Mount) bool {
		return m.ReadOnly || m.Source == "" || container.Plumbing(m.Source)
	})
}
