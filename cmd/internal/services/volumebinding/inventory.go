package volumebinding

import (
	"slices"
	"strings"

	"github.com/moby/moby/api/types/mount"

	"github.com/minictl/minictl/cmd/internal/pkg/xslices"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/runtime/container"
	"github.com/minictl/minictl/runtime/volume"
)

// StorageKind says where a mount's files are, which decides how they can be recovered after the loss of a host.
type StorageKind int

// The kinds of storage. The first four are volumes, of which the cluster can take snapshots.
const (
	PlainVolume  StorageKind = iota
	ProjectFiles             // a volume that replaces a compose file's relative bind mount, such as ./conf
	Directory                // a volume that is a directory of its host
	Disk                     // a volume that is a block device
	FileServer               // a volume on NFS or the like, which outlasts the host
	HostPath                 // a bind mount; the cluster does not track its files
)

// Storage is a mount whose files outlast a container.
type Storage struct {
	Kind     StorageKind
	Source   string // the volume's name, or the bind mount's path
	Device   string // of a Directory, a Disk or a FileServer
	ReadOnly bool
}

// Inventory lists the storage of services, sorted by source. The status, backups, restores and moves all go by it.
func Inventory(services ...*object.Service) (all []Storage) {
	for _, s := range services {
		for _, m := range s.Mounts() {
			if storage, isLasting := storageOf(s, m); isLasting && !slices.Contains(all, storage) {
				all = append(all, storage)
			}
		}
	}
	slices.SortStableFunc(all, func(a, b Storage) int { return strings.Compare(a.Source, b.Source) })
	return all
}

// AsOn returns s with the kind that the nodes report, because only the hosts know an external volume's options. The
// device's path is not taken from a host's report, which a worker could forge.
func (s Storage) AsOn(nodes []object.Node) Storage {
	for _, n := range nodes {
		switch instance, _ := n.Volume(s.Source); {
		case s.Kind != PlainVolume: // the kind is already known
		case instance.Portable: // the volume's data is not tied to that host
			s.Kind = FileServer
		case instance.HasDevice:
			s.Kind = Disk
			s.Device = "a device of " + n.Name()
		}
	}
	return s
}

// MountsFileServer reports whether a service has a FileServer, external or not.
func MountsFileServer(s *object.Service, nodes []object.Node) bool {
	return slices.ContainsFunc(Inventory(s), func(storage Storage) bool { return storage.AsOn(nodes).Kind == FileServer })
}

// StorageOfKind is Inventory for one kind.
func StorageOfKind(kind StorageKind, services ...*object.Service) []Storage {
	return xslices.Filter(Inventory(services...), func(storage Storage) bool { return storage.Kind == kind })
}

// storageOf classifies a mount. isLasting is false if the mount has no data to preserve, as with a tmpfs.
func storageOf(s *object.Service, m mount.Mount) (storage Storage, isLasting bool) {
	record := volume.Volume{Options: options(m)}
	storage = Storage{Source: m.Source, Device: record.Options["device"], ReadOnly: m.ReadOnly}
	_, standsForPath := s.Options.VolumeFiles()[m.Source]

	switch {
	case m.Type == mount.TypeBind:
		storage.Kind = HostPath
		// System paths that hold no data, or that mean the same on every host, need no preserving.
		return storage, !container.Plumbing(m.Source) && !container.IsSameOnAllHosts(m.Source)
	case m.Type != mount.TypeVolume || m.Source == "":
		return storage, false
	case volume.Shared(record.Options):
		storage.Kind = FileServer
	case portable(m): // not tied to a host, yet not on a file server: a volume in memory (tmpfs)
		return storage, false
	case record.Directory() != "":
		storage.Kind = Directory
	case storage.Device != "":
		storage.Kind = Disk
	case standsForPath:
		storage.Kind = ProjectFiles
	}
	return storage, true
}
