// Package storage works out where the files at a path in a container are really stored. A deploy compares the answers for a
// service's old and new spec, to find out whether the service would still see its data.
package storage

import (
	"cmp"
	"path"
	"slices"
	"strings"

	"github.com/moby/moby/api/types/mount"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/pkg/xslices"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/runtime/container"
	"github.com/minictl/minictl/runtime/volume"
)

// MountTable lists the mounts of a container. If two mounts have the same target, the first one counts.
type MountTable []mount.Mount

// MountsOf returns all mounts of a service's containers. That includes the mounts which the service inherits through
// volumes_from, as far as their owners are among others.
func MountsOf(service *object.Service, others []*object.Service) MountTable {
	var table MountTable

	// A config or a secret is represented by a read-only mount without a source.
	containerSpec := service.Spec.TaskTemplate.ContainerSpec
	for _, ref := range containerSpec.Configs {
		if ref.File != nil {
			table = append(table, mount.Mount{Target: ref.File.Name, ReadOnly: true})
		}
	}
	for _, ref := range containerSpec.Secrets {
		if ref.File != nil {
			table = append(table, mount.Mount{Target: ref.File.Name, ReadOnly: true})
		}
	}

	// Follow volumes_from breadth-first. The service's own mounts take precedence, and then later entries of volumes_from.
	queue := []*object.Service{service}
	for i := 0; i < len(queue); i++ {
		owner := queue[i]
		table = slices.Concat(table, owner.Spec.TaskTemplate.ContainerSpec.Mounts, owner.Options.Binds)

		volumesFrom := api.VolumesFromServices(owner.Spec)
		for _, name := range slices.Backward(volumesFrom) {
			if next := ServiceNamed(others, name); next != nil && !slices.Contains(queue, next) {
				queue = append(queue, next)
			}
		}
	}
	return table
}

// ServiceNamed returns the service with the given name, or nil.
func ServiceNamed(services []*object.Service, name string) *object.Service {
	for _, service := range services {
		if service.Spec.Name == name {
			return service
		}
	}
	return nil
}

// PlaceOf returns the storage behind a path in the container, which comes from the innermost mount that covers the path.
func (t MountTable) PlaceOf(containerPath string) Place {
	var innermost Place
	for _, m := range t {
		relative, covers := CutDir(containerPath, m.Target)
		isDeeper := innermost.Target == "" || len(relative) < len(innermost.RelativePath)
		if covers && isDeeper {
			innermost = Place{Mount: m, RelativePath: relative}
		}
	}
	return innermost
}

// MountTargets returns the distinct targets of the tables' mounts, sorted.
func MountTargets(tables ...MountTable) []string {
	var targets []string
	for _, m := range slices.Concat(tables...) {
		targets = append(targets, path.Clean(m.Target))
	}
	return xslices.SortedUnique(targets)
}

// CutDir reports whether fullPath is dir or lies below dir. If so, relative is the rest of fullPath with a trailing
// slash, or "" for dir itself.
func CutDir(fullPath, dir string) (relative string, inside bool) {
	prefix := strings.TrimSuffix(path.Clean(dir), "/") + "/"
	return strings.CutPrefix(path.Clean(fullPath)+"/", prefix)
}

// Place says where the files at one path in a container are stored. The zero value stands for the container's own
// file system.
type Place struct {
	// Mount is the mount that covers the path.
	mount.Mount
	// RelativePath leads from the mount's target to the path. It is "" if the path is the target itself.
	RelativePath string
}

// DriverOptions returns the options for a volume's driver, such as "device".
func (s Place) DriverOptions() map[string]string {
	if s.VolumeOptions == nil || s.VolumeOptions.DriverConfig == nil {
		return nil
	}
	return s.VolumeOptions.DriverConfig.Options
}

// IsVolume reports whether the storage is a volume of any kind.
func (s Place) IsVolume() bool { return s.Type == mount.TypeVolume }

// IsPlainVolume reports whether the storage is a volume without driver options, which lives in a host's data root.
func (s Place) IsPlainVolume() bool { return s.IsVolume() && len(s.DriverOptions()) == 0 }

// IsAnonymous reports whether the storage is an anonymous volume. A deploy gives such a volume a name that ends in a
// template for the replica's number, so that each replica has its own.
func (s Place) IsAnonymous() bool { return strings.HasSuffix(s.Source, api.AnonymousVolumeSuffix) }

// IsHostLocal reports whether the files depend on the host. The files on a file server or in a new tmpfs do not.
func (s Place) IsHostLocal() bool { return !volume.Portable(s.DriverOptions()) }

// IsPersistent reports whether the storage holds data that outlives the container.
func (s Place) IsPersistent() bool {
	isSystemPath := container.Plumbing(s.Source) || strings.HasPrefix(s.Source, "/dev/")
	if s.Source == "" || isSystemPath || s.Type == mount.TypeImage {
		return false
	}
	isOnFileServer := volume.Shared(s.DriverOptions())
	return s.IsHostLocal() || isOnFileServer
}

// PathInSource returns the path of the files relative to the mount's source.
func (s Place) PathInSource() string {
	if s.VolumeOptions == nil {
		return s.RelativePath
	}
	return path.Join(s.VolumeOptions.Subpath, s.RelativePath)
}

// Location returns the path of the files on the host or file server. For a volume without a device, the path begins with
// the volume's name instead.
func (s Place) Location() string {
	root := cmp.Or(s.DriverOptions()["device"], s.Source)
	return path.Join(root, s.PathInSource())
}

// HasSameFiles reports whether s and other lead to the same files, when both are mounted on the same host.
func (s Place) HasSameFiles(other Place) bool {
	if s.Location() == other.Location() {
		return true
	}

	// A host-local volume keeps the options that it was created with, so a different device in the spec has no effect.
	sameSource := s.Source == other.Source && path.Clean(s.PathInSource()) == path.Clean(other.PathInSource())
	return sameSource && (s.IsHostLocal() || other.IsHostLocal())
}

// OverlapsMount reports whether the storage lies within the source of m, or contains that source.
func (s Place) OverlapsMount(m mount.Mount) bool {
	if m.Source == "" {
		return false
	}

	other := Place{Mount: m}
	_, isWithin := CutDir(s.Location(), other.Location())
	_, contains := CutDir(other.Location(), s.Location())
	return isWithin || contains
}

// String describes the storage in messages to the user.
func (s Place) String() string {
	volumeName := s.Source
	if s.IsAnonymous() {
		volumeName = strings.TrimSuffix(s.Source, api.AnonymousVolumeSuffix) + ".*"
	}
	subpath := strings.TrimSuffix(s.PathInSource(), "/")

	switch {
	case s.Source == "" && s.ReadOnly, s.Type == mount.TypeImage: // a config, a secret or an upload
		return "a copy of your files"
	case !s.IsPersistent():
		return "nothing that lasts"
	case !s.IsVolume():
		return s.Location()
	case !s.IsHostLocal():
		return "volume " + volumeName + " (" + s.Location() + ")"
	case subpath != "":
		return subpath + " of volume " + volumeName
	}
	return "volume " + volumeName
}
