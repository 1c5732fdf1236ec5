package planning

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

// This file works out where the files at a path in a container are really stored. A deploy compares the answers for a
// service's old and new spec, to find out whether the service would still see its data.

// mountTable lists the mounts of a container. If two mounts have the same target, the first one counts.
type mountTable []mount.Mount

// mountsOf returns all mounts of a service's containers. That includes the mounts which the service inherits through
// volumes_from, as far as their owners are among others.
func mountsOf(service *object.Service, others []*object.Service) mountTable {
	var table mountTable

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

// storageAt returns the storage behind a path in the container, which comes from the innermost mount that covers the path.
func (t mountTable) storageAt(containerPath string) storage {
	var innermost storage
	for _, m := range t {
		relative, covers := cutDir(containerPath, m.Target)
		isDeeper := innermost.Target == "" || len(relative) < len(innermost.relativePath)
		if covers && isDeeper {
			innermost = storage{Mount: m, relativePath: relative}
		}
	}
	return innermost
}

// mountTargets returns the distinct targets of the tables' mounts, sorted.
func mountTargets(tables ...mountTable) []string {
	var targets []string
	for _, m := range slices.Concat(tables...) {
		targets = append(targets, path.Clean(m.Target))
	}
	return xslices.SortedUnique(targets)
}

// cutDir reports whether fullPath is dir or lies below dir. If so, relative is the rest of fullPath with a trailing
// slash, or "" for dir itself.
func cutDir(fullPath, dir string) (relative string, inside bool) {
	prefix := strings.TrimSuffix(path.Clean(dir), "/") + "/"
	return strings.CutPrefix(path.Clean(fullPath)+"/", prefix)
}

// storage says where the files at one path in a container are stored. The zero value stands for the container's own
// file system.
type storage struct {
	// Mount is the mount that covers the path.
	mount.Mount
	// relativePath leads from the mount's target to the path. It is "" if the path is the target itself.
	relativePath string
}

// driverOptions returns the options for a volume's driver, such as "device".
func (s storage) driverOptions() map[string]string {
	if s.VolumeOptions == nil || s.VolumeOptions.DriverConfig == nil {
		return nil
	}
	return s.VolumeOptions.DriverConfig.Options
}

func (s storage) isVolume() bool { return s.Type == mount.TypeVolume }

// isPlainVolume reports whether the storage is a volume without driver options, which lives in a host's data root.
func (s storage) isPlainVolume() bool { return s.isVolume() && len(s.driverOptions()) == 0 }

// isAnonymous reports whether the storage is an anonymous volume. A deploy gives such a volume a name that ends in a
// template for the replica's number, so that each replica has its own.
func (s storage) isAnonymous() bool { return strings.HasSuffix(s.Source, api.AnonymousVolumeSuffix) }

// isHostLocal reports whether the files depend on the host. The files on a file server or in a new tmpfs do not.
func (s storage) isHostLocal() bool { return !volume.Portable(s.driverOptions()) }

// isPersistent reports whether the storage holds data that outlives the container.
func (s storage) isPersistent() bool {
	isSystemPath := container.Plumbing(s.Source) || strings.HasPrefix(s.Source, "/dev/")
	if s.Source == "" || isSystemPath {
		return false
	}
	isOnFileServer := volume.Shared(s.driverOptions())
	return s.isHostLocal() || isOnFileServer
}

// pathInSource returns the path of the files relative to the mount's source.
func (s storage) pathInSource() string {
	if s.VolumeOptions == nil {
		return s.relativePath
	}
	return path.Join(s.VolumeOptions.Subpath, s.relativePath)
}

// location returns the path of the files on the host or file server. For a volume without a device, the path begins with
// the volume's name instead.
func (s storage) location() string {
	root := cmp.Or(s.driverOptions()["device"], s.Source)
	return path.Join(root, s.pathInSource())
}

// hasSameFiles reports whether s and other lead to the same files, when both are mounted on the same host.
func (s storage) hasSameFiles(other storage) bool {
	if s.location() == other.location() {
		return true
	}

	// A host-local volume keeps the options that it was created with, so a different device in the spec has no effect.
	sameSource := s.Source == other.Source && path.Clean(s.pathInSource()) == path.Clean(other.pathInSource())
	return sameSource && (s.isHostLocal() || other.isHostLocal())
}

// overlapsMount reports whether the storage lies within the source of m, or contains that source.
func (s storage) overlapsMount(m mount.Mount) bool {
	if m.Source == "" {
		return false
	}

	other := storage{Mount: m}
	_, isWithin := cutDir(s.location(), other.location())
	_, contains := cutDir(other.location(), s.location())
	return isWithin || contains
}

// String describes the storage in messages to the user.
func (s storage) String() string {
	volumeName := s.Source
	if s.isAnonymous() {
		volumeName = strings.TrimSuffix(s.Source, api.AnonymousVolumeSuffix) + ".*"
	}
	subpath := strings.TrimSuffix(s.pathInSource(), "/")

	switch {
	case s.Source == "" && s.ReadOnly: // a config or a secret
		return "a copy of your files"
	case !s.isPersistent():
		return "nothing that lasts"
	case !s.isVolume():
		return s.location()
	case !s.isHostLocal():
		return "volume " + volumeName + " (" + s.location() + ")"
	case subpath != "":
		return subpath + " of volume " + volumeName
	}
	return "volume " + volumeName
}
