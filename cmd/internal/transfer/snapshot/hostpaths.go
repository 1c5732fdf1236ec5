package snapshot

import (
	"cmp"
	"context"
	"errors"
	"io/fs"
	"maps"
	"net/url"
	"path"
	"slices"
	"strings"

	"github.com/moby/moby/api/types/mount"
	mobyvolume "github.com/moby/moby/api/types/volume"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/cmd/internal/services/volumebinding"
	"github.com/minictl/minictl/cmd/internal/transfer"
	"github.com/minictl/minictl/runtime/container"
	"github.com/minictl/minictl/runtime/volume"
)

// This file decides which bind mounts belong in an off-site backup.
//
// A path in a project's folder, such as ./data, is the project's data, so backups have it. Only volumes are copied, so a backup creates
// a volume that is the same directory. No service mounts that volume, and none restarts: a snapshot freezes the containers that write to
// the directory by any mount. Any other path of a host may be a shared file system or a media library, so the user has to choose.

// projectDirectory is an outermost path in a project's folder that services write to through bind mounts. Only its host can tell
// whether it really is a directory.
type projectDirectory struct {
	home   object.Node // the host that has the project's folder
	stack  string
	path   string
	volume string         // the name of the volume for it
	mounts []ServiceMount // of the directory, or of paths in it
}

func (d *projectDirectory) sources() (sources []string) {
	for _, m := range d.mounts {
		sources = append(sources, m.Source)
	}
	return slices.Compact(sources)
}

// loadViewWithStacks is loadView, and also sets view.stacks and view.projectDirectories.
func (c *Coordinator) loadViewWithStacks(ctx context.Context, fresh bool) (*view, error) {
	v, err := c.loadView(ctx, fresh)
	if err != nil {
		return nil, err
	}

	ctx, cancel := context.WithTimeout(ctx, transfer.CallTimeout)
	defer cancel()
	v.stacks, err = object.Stacks(ctx, c.cfg.Store, fresh)
	if err != nil {
		return nil, c.cfg.Explain("read the stacks", err)
	}
	v.projectDirectories = v.findProjectDirectories()
	return v, nil
}

func (v *view) findProjectDirectories() (dirs []*projectDirectory) {
	for _, m := range v.writtenHostPaths(append(v.existingServices(), v.servicesOfRemovedStacks()...)) {
		if m.Relative == "" || v.overlapsDirectoryVolume(m.Source) {
			continue
		}
		stack := v.stackOf(m.Service)
		home := v.nodeByName(stack.Home)
		if !v.HasNode(home.ID) || !mayRunOn(m.Service, home) {
			continue
		}

		outer := slices.IndexFunc(dirs, func(dir *projectDirectory) bool { return dir.home.ID == home.ID && isWithin(m.Source, dir.path) })
		if outer >= 0 {
			dirs[outer].mounts = append(dirs[outer].mounts, m)
			continue
		}
		dirs = append(dirs, &projectDirectory{
			home: home, stack: stack.Name, path: m.Source, volume: api.DirectoryVolumeName(stack.Name, m.Source), mounts: []ServiceMount{m},
		})
	}
	return dirs
}

func (v *view) existingServices() []*object.Service { return slices.Collect(maps.Values(v.Services)) }

// servicesOfRemovedStacks returns what the stacks' records have kept of their services after compose down. The directories of these
// services stay in backups, as their volumes do.
func (v *view) servicesOfRemovedStacks() (services []*object.Service) {
	for _, stack := range v.stacks {
		for _, spec := range stack.Left {
			if stack.Current() == nil && v.Services[spec.Name] == nil {
				services = append(services, &object.Service{Spec: spec})
			}
		}
	}
	return services
}

// writtenHostPaths returns the services' bind mounts that have data, and are not excluded. They are sorted by source, so a directory
// comes before the paths in it.
func (v *view) writtenHostPaths(services []*object.Service) (all []ServiceMount) {
	for _, service := range services {
		for _, given := range service.Mounts() {
			m := ServiceMount{Mount: given, Service: service}
			m.Source = path.Clean(m.Source)
			isData := m.Type == mount.TypeBind && !m.ReadOnly && !container.IsSystemPath(m.Source)
			if isData && !m.isExcluded() && !volumebinding.HasDisposableData(&service.Spec) {
				m.Relative = relativePath(v.stackOf(service).StackSite, m.Source)
				all = append(all, m)
			}
		}
	}
	slices.SortStableFunc(all, func(a, b ServiceMount) int {
		return cmp.Or(cmp.Compare(a.Source, b.Source), cmp.Compare(a.Service.Spec.Name, b.Service.Spec.Name))
	})
	return all
}

// undecidedHostPaths returns the bind mounts with data that backups lack, on at least one host.
func (v *view) undecidedHostPaths() []ServiceMount {
	return slices.DeleteFunc(v.writtenHostPaths(v.existingServices()), func(m ServiceMount) bool {
		return slices.ContainsFunc(v.projectDirectories, func(dir *projectDirectory) bool {
			isOtherHost := func(node object.Node) bool { return node.ID != dir.home.ID && mayRunOn(m.Service, node) }
			return isWithin(m.Source, dir.path) && !slices.ContainsFunc(v.Nodes, isOtherHost)
		})
	})
}

// stackOf returns the zero Stack for a service that no deploy has created.
func (v *view) stackOf(service *object.Service) api.Stack {
	for _, stack := range v.stacks {
		if stack.Name == service.Spec.Labels[api.LabelStack] {
			return stack.Stack
		}
	}
	return api.Stack{}
}

// relativePath returns a path of a stack's home as a compose file would have it. It returns "" unless the path is in the project's
// folder, or in a relative mount beside that, such as ../data.
func relativePath(site api.StackSite, source string) string {
	if site.Folder == "" {
		return ""
	}
	if isWithin(source, site.Folder) {
		return "." + source[len(site.Folder):]
	}

	relativeMounts, _ := url.ParseQuery(site.Mounts) // a damaged part is left out
	for _, relative := range slices.Sorted(maps.Keys(relativeMounts)) {
		if dir := path.Join(site.Folder, relative); isWithin(source, dir) {
			return relative + source[len(dir):]
		}
	}
	return ""
}

// overlapsDirectoryVolume reports whether a path contains, or lies in, the directory of a service's volume. A restore could not
// bring back both.
func (v *view) overlapsDirectoryVolume(source string) bool {
	return slices.ContainsFunc(v.Inventory(), func(storage volumebinding.Storage) bool {
		return storage.Kind == volumebinding.Directory && (isWithin(source, storage.Device) || isWithin(storage.Device, source))
	})
}

// projectDirectoryOf returns the directory for which a host's volume stands, or nil.
func (v *view) projectDirectoryOf(hostname, name string) *projectDirectory {
	for _, dir := range v.projectDirectories {
		if dir.home.Name() == hostname && dir.volume == name {
			return dir
		}
	}
	return nil
}

// directoryGroup returns the name of a directory's volume, followed by those of the other directories that its services write to.
func (v *view) directoryGroup(dir *projectDirectory) []string {
	isWriter := func(m ServiceMount) bool {
		return slices.ContainsFunc(dir.mounts, func(own ServiceMount) bool { return own.Service == m.Service })
	}

	names := []string{dir.volume}
	for _, other := range v.projectDirectories {
		if other != dir && other.home.ID == dir.home.ID && slices.ContainsFunc(other.mounts, isWriter) {
			names = append(names, other.volume)
		}
	}
	return names
}

func mayRunOn(service *object.Service, node object.Node) bool {
	return len(transfer.UnmetConstraints(service.Spec.TaskTemplate.Placement, node)) == 0
}

// isWithin reports whether p is dir or a path in it. No other path is within the root directory.
func isWithin(p, dir string) bool { return strings.HasPrefix(p+"/", dir+"/") }

// serveAddDirectory creates the volume for a project's directory, unless that volume exists or the path is no directory.
func (h *Host) serveAddDirectory(ctx context.Context, req addDirectoryRequest) (result addDirectoryResult, err error) {
	mode, err := h.cfg.Volumes.Storage.PathMode(req.Path)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return result, nil
	case err != nil || !mode.IsDir():
		result.IsFile = err == nil && mode.IsRegular()
		return result, err
	}

	result.Outside = h.cfg.Volumes.Storage.PathsOutside(req.Path, req.Sources)
	_, err = h.cfg.Volumes.Commands.VolumeCreate(ctx, mobyvolume.CreateRequest{
		Name:       req.Volume,
		Driver:     volume.Driver,
		DriverOpts: container.DirectoryOptions(req.Path),
		Labels:     map[string]string{container.BindLabel: container.BindExisting, api.LabelStack: req.Stack},
	})
	if err != nil {
		return result, err
	}

	// A directory that was replaced gets its new identity when the volume is next opened.
	reader, err := h.cfg.Volumes.Readings.Read(req.Volume)
	if err == nil {
		reader.Close()
	}
	inst, inspectErr := h.cfg.Volumes.Inventory.Instance(req.Volume)
	result.Instance = inst
	if inst.Unmounted {
		return result, nil // the coordinator explains that
	}
	return result, cmp.Or(err, inspectErr)
}
