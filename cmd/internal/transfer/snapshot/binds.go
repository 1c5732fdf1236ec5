package snapshot

import (
	"cmp"
	"context"
	"maps"
	"slices"

	"github.com/moby/moby/api/types/mount"

	"github.com/minictl/minictl/cluster/data/node"
	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cmd/internal/api/apierror"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/cmd/internal/services/volumebinding"
	"github.com/minictl/minictl/runtime/container"
	"github.com/minictl/minictl/runtime/volume"
)

// Only volumes are copied. For a bind mount with x-copies, a deploy mounts a volume that is the same directory; see container.BindLabel.

// UncopiedPaths returns the sources of the bind mounts that services write to, sorted.
func (c *Coordinator) UncopiedPaths(ctx context.Context) ([]string, error) {
	v, err := c.loadView(ctx, store.ReadLocal)
	if err != nil {
		return nil, err
	}

	paths := map[string]bool{}
	for _, service := range v.Services {
		for _, m := range volumebinding.Writable(volumebinding.Example(service, 1)) {
			if m.Type == mount.TypeBind {
				paths[m.Source] = true
			}
		}
	}
	return slices.Sorted(maps.Keys(paths)), nil
}

// directoriesFor returns where a target is to create the volumes that replace bind mounts, by name. The paths come from the services,
// because a snapshot may be a worker's.
func (s *session) directoriesFor(v *view, target object.Node, restored []volume.Volume) (map[string]string, error) {
	directories := map[string]string{}
	for _, vol := range restored {
		if _, exists := target.Volume(vol.Name); exists || !vol.ReplacesBind() {
			continue
		}
		if err := s.cfg.Cluster.Require(node.FeatureBindCopies, "a restore of a bind mount"); err != nil {
			return nil, err
		}

		directories[vol.Name] = v.directoryOf(vol.Name)
		if directories[vol.Name] == "" {
			return nil, apierror.Conflict("%s is the directory of a bind mount, and no service says where that is: "+
				"deploy its stack first, or get the files with minictl volume export --copy %[1]s", vol.Name)
		}
	}
	return directories, nil
}

func (v *view) directoryOf(name string) string {
	for _, service := range v.Services {
		for _, m := range service.Mounts() {
			options := cmp.Or(m.VolumeOptions, &mount.VolumeOptions{})
			if m.Source == name && options.Labels[container.BindLabel] != "" && options.DriverConfig != nil {
				return options.DriverConfig.Options["device"]
			}
		}
	}
	return ""
}
