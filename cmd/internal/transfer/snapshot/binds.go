package snapshot

import (
	"context"
	"slices"
	"strings"

	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cmd/internal/api/apierror"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/cmd/internal/services/volumebinding"
	"github.com/minictl/minictl/runtime/volume"
)

// Only volumes are copied. For a bind mount with x-copies, a deploy mounts a volume that is the same directory; see manifest.Bind.

// UncopiedPaths returns the sources of the bind mounts with data that have no copies, sorted.
func (c *Coordinator) UncopiedPaths(ctx context.Context) ([]string, error) {
	v, err := c.loadViewWithStacks(ctx, store.ReadLocal)
	if err != nil {
		return nil, err
	}

	var paths []string
	for _, m := range v.bindMounts().written() {
		isCopied := slices.ContainsFunc(v.hostDirectories, func(dir *hostDirectory) bool {
			return isWithin(m.Source, dir.path) && len(v.trustedSnapshotsOf(instanceOn(dir.host, dir.volume).lineage())) > 0
		})
		if !isCopied {
			paths = append(paths, m.Source)
		}
	}
	return slices.Compact(paths), nil
}

// directoriesFor returns where a target is to create the volumes that are directories, by name. The paths come from the services,
// because a snapshot may be a worker's.
func (s *session) directoriesFor(v *view, target object.Node, restored []volume.Volume) (map[string]string, error) {
	directories := map[string]string{}
	for _, vol := range restored {
		if _, exists := target.Volume(vol.Name); exists || (!vol.ReplacesBind() && v.directoryOf(vol.Name) == "") {
			continue
		}

		directories[vol.Name] = v.directoryOf(vol.Name)
		if directories[vol.Name] == "" {
			return nil, errUnknownDirectory(vol.Name)
		}
	}
	return directories, nil
}

// checkBindHasDirectory foresees the refusal of directoriesFor, for a plan of which one volume is a bind mount's directory.
func (p restorePlan) checkBindHasDirectory() error {
	for _, name := range p.names {
		if _, exists := p.target.Volume(name); exists || p.view.directoryOf(name) != "" {
			return nil
		}
	}
	return errUnknownDirectory(strings.Join(p.names, " or "))
}

func errUnknownDirectory(name string) error {
	return apierror.Conflict("%s is the directory of a bind mount, and no service says where that is: "+
		"deploy its stack first, or get the files in a new volume with --as NAME", name)
}

func (v *view) directoryOf(name string) string {
	if storage := v.StorageOf(name); storage.Kind == volumebinding.Directory {
		return storage.Device
	}
	// Not v.hostDirectories, because the directory's host may have left the cluster.
	for _, m := range v.bindMounts().copyable() {
		if m.directoryVolume() == name {
			return m.Source
		}
	}
	return ""
}
