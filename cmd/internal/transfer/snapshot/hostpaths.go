package snapshot

import (
	"cmp"
	"context"
	"errors"
	"io/fs"
	"maps"
	"path"
	"slices"
	"strings"
	"time"

	"github.com/moby/moby/api/types/mount"
	mobyvolume "github.com/moby/moby/api/types/volume"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/apierror"
	"github.com/minictl/minictl/cmd/internal/pkg/xslices"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/cmd/internal/services/volumebinding"
	"github.com/minictl/minictl/cmd/internal/transfer"
	"github.com/minictl/minictl/runtime/container"
	"github.com/minictl/minictl/runtime/volume"
	"github.com/minictl/minictl/runtime/volume/manifest"
)

// This file decides which bind mounts have default copies, and belong in an off-site backup.
//
// A directory that a service writes to is its data, unless it belongs to the system. Only volumes are copied, so the leader or a backup
// creates a volume that is the same directory. No service mounts that volume, and none restarts: a snapshot freezes the containers that
// write to the directory by any mount.

// hostDirectory is an outermost path of one host that services write to through bind mounts. Only that host can tell whether it really
// is a directory.
type hostDirectory struct {
	host   object.Node
	stack  string // may be empty
	path   string
	volume string         // the name of the volume for it
	mounts []ServiceMount // of the directory, or of paths in it
}

func (d *hostDirectory) addRequest() addDirectoryRequest {
	return addDirectoryRequest{Volume: d.volume, Path: d.path, Stack: d.stack, Sources: d.sources()}
}

func (d *hostDirectory) sources() (sources []string) {
	for _, m := range d.mounts {
		sources = append(sources, m.Source)
	}
	return slices.Compact(sources)
}

// services returns the names of the services that write to the directory.
func (d *hostDirectory) services() (names []string) {
	for _, m := range d.mounts {
		names = append(names, m.Service.Spec.Name)
	}
	return names
}

// loadViewWithStacks is loadView, and also sets the view's stacks, directories and default schedules.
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
	v.storedDefaults, err = object.DefaultSchedules(ctx, c.cfg.Store, fresh)
	if err != nil {
		return nil, c.cfg.Explain("read the default schedules of copies", err)
	}
	v.copyGaps, err = object.CopyGaps(ctx, c.cfg.Store, fresh)
	if err != nil {
		return nil, c.cfg.Explain("read the mounts without copies", err)
	}
	v.hostDirectories = v.bindMounts().directories()
	v.defaults = v.findDefaults(v.storedDefaults, time.Now())
	return v, nil
}

// bindMounts finds the hosts' directories to which services write.
type bindMounts struct {
	cluster *transfer.View
	stacks  []*object.Stack
}

func (v *view) bindMounts() bindMounts { return bindMounts{cluster: &v.View, stacks: v.stacks} }

// written is writtenBy for the services that exist.
func (bm bindMounts) written() []ServiceMount { return bm.writtenBy(bm.existingServices()) }

func (bm bindMounts) directories() (dirs []*hostDirectory) {
	for _, m := range bm.copyable() {
		for _, host := range bm.hostsOfPath(m) {
			outer := slices.IndexFunc(dirs, func(dir *hostDirectory) bool { return dir.host.ID == host.ID && isWithin(m.Source, dir.path) })
			if outer >= 0 {
				dirs[outer].mounts = append(dirs[outer].mounts, m)
				continue
			}
			dirs = append(dirs, &hostDirectory{
				host: host, stack: m.Service.Spec.Labels[api.LabelStack], path: m.Source, volume: m.directoryVolume(), mounts: []ServiceMount{m},
			})
		}
	}
	return dirs
}

// copyable returns the bind mounts for which a volume can stand.
func (bm bindMounts) copyable() []ServiceMount {
	written := bm.writtenBy(append(bm.existingServices(), bm.servicesOfRemovedStacks()...))
	return slices.DeleteFunc(written, func(m ServiceMount) bool { return bm.overlapsDirectoryVolume(m.Source) })
}

// directoryVolume returns the name of the volume for a bind mount's source.
func (m ServiceMount) directoryVolume() string {
	return m.Service.DirectoryVolume(m.Source)
}

// hostsOfPath returns the hosts on which a service writes, or has written, to a bind mount's source.
func (bm bindMounts) hostsOfPath(m ServiceMount) []object.Node {
	home := bm.stackOf(m.Service).Home
	return xslices.Filter(bm.cluster.Nodes, func(host object.Node) bool {
		hasReplica := slices.ContainsFunc(bm.cluster.Directories, func(b *object.Binding) bool {
			return b.Service == m.Service.Spec.Name && b.Volume == m.Source && b.Node == host.ID
		})
		isOnlyHost := volumebinding.PinnedHost(m.Service.Spec) == host.Name()
		hasProjectFolder := m.Relative != "" && host.Name() == home
		return hasReplica || ((isOnlyHost || hasProjectFolder || m.Service.Spec.Mode.Global != nil) && mayRunOn(m.Service, host))
	})
}

func (bm bindMounts) existingServices() []*object.Service {
	return slices.Collect(maps.Values(bm.cluster.Services))
}

// servicesOfRemovedStacks returns what the stacks' records have kept of their services after compose down. The directories of these
// services stay in backups, as their volumes do.
func (bm bindMounts) servicesOfRemovedStacks() (services []*object.Service) {
	for _, stack := range bm.stacks {
		for _, spec := range stack.Left {
			if stack.Current() == nil && bm.cluster.Services[spec.Name] == nil {
				services = append(services, &object.Service{Spec: spec})
			}
		}
	}
	return services
}

// writtenBy returns the services' bind mounts that have data, and are not excluded. They are sorted by source, so a directory
// comes before the paths in it.
func (bm bindMounts) writtenBy(services []*object.Service) (all []ServiceMount) {
	for _, service := range services {
		for _, given := range service.Mounts() {
			m := ServiceMount{Mount: given, Service: service}
			m.Source = path.Clean(m.Source)
			isData := m.Type == mount.TypeBind && !m.ReadOnly && !container.IsSystemPath(m.Source)
			if isData && !m.isExcluded() && !volumebinding.HasDisposableData(&service.Spec) {
				m.Relative = relativePath(bm.stackOf(service).StackSite, m.Source)
				all = append(all, m)
			}
		}
	}
	slices.SortStableFunc(all, func(a, b ServiceMount) int {
		return cmp.Or(cmp.Compare(a.Source, b.Source), cmp.Compare(a.Service.Spec.Name, b.Service.Spec.Name))
	})
	return all
}

// stackOf returns the zero Stack for a service that no deploy has created.
func (bm bindMounts) stackOf(service *object.Service) api.Stack {
	for _, stack := range bm.stacks {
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

	for _, relative := range slices.Sorted(maps.Keys(site.RelativeMounts)) {
		if dir := path.Join(site.Folder, relative); isWithin(source, dir) {
			return relative + source[len(dir):]
		}
	}
	return ""
}

// overlapsDirectoryVolume reports whether a path contains, or lies in, the directory of a service's volume. A restore could not
// bring back both.
func (bm bindMounts) overlapsDirectoryVolume(source string) bool {
	return slices.ContainsFunc(bm.cluster.Inventory(), func(storage volumebinding.Storage) bool {
		return storage.Kind == volumebinding.Directory && (isWithin(source, storage.Device) || isWithin(storage.Device, source))
	})
}

// hostDirectoryOf returns the directory for which a host's volume stands, or nil.
func (v *view) hostDirectoryOf(hostname, name string) *hostDirectory {
	for _, dir := range v.hostDirectories {
		if dir.host.Name() == hostname && dir.volume == name {
			return dir
		}
	}
	return nil
}

func mayRunOn(service *object.Service, node object.Node) bool {
	return len(transfer.UnmetConstraints(service.Spec.TaskTemplate.Placement, node)) == 0
}

// isWithin reports whether p is dir or a path in it. No other path is within the root directory.
func isWithin(p, dir string) bool { return strings.HasPrefix(p+"/", dir+"/") }

// serveAddDirectory creates the volume for a directory, unless that volume exists or the path is no directory.
func (h *Host) serveAddDirectory(ctx context.Context, req addDirectoryRequest) (result addDirectoryResult, err error) {
	mode, err := h.cfg.Volumes.Storage.PathMode(req.Path)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return result, nil
	case err != nil || !mode.IsDir():
		result.IsFile = err == nil && mode.IsRegular()
		return result, err
	case isWithin(h.cfg.Dir, req.Path):
		return result, apierror.Conflict("%s contains minictl's own data, and cannot be copied: give its mount x-copies: false", req.Path)
	}

	labels := manifest.Manifest{Bind: manifest.BindExisting}.Labels(nil)
	if req.Stack != "" {
		labels[api.LabelStack] = req.Stack
	}
	result.Outside = h.cfg.Volumes.Storage.PathsOutside(req.Path, req.Sources)
	_, err = h.cfg.Volumes.Commands.VolumeCreate(ctx, mobyvolume.CreateRequest{
		Name:       req.Volume,
		Driver:     volume.Driver,
		DriverOpts: container.DirectoryOptions(req.Path),
		Labels:     labels,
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
