package stack

import (
	"cmp"
	"path"
	"slices"
	"strings"

	"github.com/moby/moby/api/types/mount"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/runtime/container"
	"github.com/minictl/minictl/runtime/volume"
)

// storage is what a container has at a path: a mount, and the way from its target to the path. The zero value is the container's own files.
type storage struct {
	mount.Mount
	below string
}

// layout is the mounts of a container. Of two at one target, the first counts.
type layout []mount.Mount

// layoutOf returns a service's mounts, with those that volumes_from brings. A secret or a config is a read-only one without a source.
func layoutOf(s *object.Service, all []*object.Service) (out layout) {
	c := s.Spec.TaskTemplate.ContainerSpec
	for _, r := range c.Configs {
		if r.File != nil {
			out = append(out, mount.Mount{Target: r.File.Name, ReadOnly: true})
		}
	}
	for _, r := range c.Secrets {
		if r.File != nil {
			out = append(out, mount.Mount{Target: r.File.Name, ReadOnly: true})
		}
	}

	for chain, i := []*object.Service{s}, 0; i < len(chain); i++ {
		out = slices.Concat(out, chain[i].Spec.TaskTemplate.ContainerSpec.Mounts, chain[i].Options.Binds)
		for _, name := range slices.Backward(api.Lenders(chain[i].Spec)) {
			if lender := serviceNamed(all, name); lender != nil && !slices.Contains(chain, lender) {
				chain = append(chain, lender)
			}
		}
	}
	return out
}

func serviceNamed(all []*object.Service, name string) *object.Service {
	if i := slices.IndexFunc(all, func(s *object.Service) bool { return s.Spec.Name == name }); i >= 0 {
		return all[i]
	}
	return nil
}

// at returns the storage at a path.
func (l layout) at(p string) (out storage) {
	for _, m := range l {
		if below, inside := cutDir(p, m.Target); inside && (out.Target == "" || len(below) < len(out.below)) {
			out = storage{m, below}
		}
	}
	return out
}

// cutDir returns the way from dir to p, and reports whether that leads down.
func cutDir(p, dir string) (string, bool) {
	return strings.CutPrefix(path.Clean(p)+"/", strings.TrimSuffix(path.Clean(dir), "/")+"/")
}

// paths returns the targets of some layouts, sorted.
func paths(all ...layout) (out []string) {
	for _, m := range slices.Concat(all...) {
		out = append(out, path.Clean(m.Target))
	}
	return slices.Compact(slices.Sorted(slices.Values(out)))
}

func (s storage) options() map[string]string {
	if o := s.VolumeOptions; o != nil && o.DriverConfig != nil {
		return o.DriverConfig.Options
	}
	return nil
}

func (s storage) isVolume() bool { return s.Type == mount.TypeVolume }

// lasts reports whether what is written there outlives the container.
func (s storage) lasts() bool {
	return s.Source != "" && !container.Plumbing(s.Source) && !strings.HasPrefix(s.Source, "/dev/") && (s.local() || volume.Shared(s.options()))
}

// local reports whether each host has its own.
func (s storage) local() bool { return !volume.Portable(s.options()) }

func (s storage) anonymous() bool { return strings.HasSuffix(s.Source, api.PerSlot) }

// inside returns the path below the mount's source.
func (s storage) inside() string {
	if s.VolumeOptions == nil {
		return s.below
	}
	return path.Join(s.VolumeOptions.Subpath, s.below)
}

// origin returns the path on a host or a server, or else that below the volume's name.
func (s storage) origin() string {
	return path.Join(cmp.Or(s.options()["device"], s.Source), s.inside())
}

// same reports whether two lead to the same files on one host. A local volume keeps the options that it was created with.
func (s storage) same(o storage) bool {
	return s.origin() == o.origin() || s.Source == o.Source && path.Clean(s.inside()) == path.Clean(o.inside()) && (s.local() || o.local())
}

// overlaps reports whether one is within the other.
func (s storage) overlaps(o storage) bool {
	_, down := cutDir(s.origin(), o.origin())
	_, up := cutDir(o.origin(), s.origin())
	return down || up
}

func (s storage) String() string {
	name, inside := strings.TrimSuffix(s.Source, api.PerSlot), strings.TrimSuffix(s.inside(), "/")
	if s.anonymous() {
		name += ".*"
	}

	switch {
	case s.Source == "" && s.ReadOnly:
		return "a copy of your files"
	case !s.lasts():
		return "nothing that lasts"
	case !s.isVolume():
		return s.origin()
	case !s.local():
		return "volume " + name + " (" + s.origin() + ")"
	case inside != "":
		return inside + " of volume " + name
	}
	return "volume " + name
}

func (s storage) overlapsMount(m mount.Mount) bool {
	return m.Source != "" && s.overlaps(storage{Mount: m})
}
