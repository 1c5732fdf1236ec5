package engine

import (
	"path/filepath"
	"slices"

	mobycontainer "github.com/moby/moby/api/types/container"
	"github.com/moby/moby/api/types/mount"
	"github.com/opencontainers/runtime-spec/specs-go"

	"github.com/minictl/minictl/cmd/internal/api/apierror"
	"github.com/minictl/minictl/cmd/internal/host/state"
	"github.com/minictl/minictl/cmd/internal/host/storage/volumes"
	"github.com/minictl/minictl/runtime/container"
	"github.com/minictl/minictl/runtime/oci"
	"github.com/minictl/minictl/runtime/volume"
)

// resolveMounts computes a new container's mounts: --volumes-from, then its own flags, then the image's volumes. It names
// anonymous volumes.
func (e *Engine) resolveMounts(s *container.Spec) error {
	requested, err := container.Mounts(s.HostConfig, e.cfg.Root, e.cfg.ExecRoot)
	if err != nil {
		return err
	}

	for _, m := range requested {
		if err := m.CheckDataRoot(e.cfg.Root); err != nil {
			return err
		}
		if m := e.standIn(m); m.Type == mount.TypeBind {
			if err := e.cfg.Volumes.CheckBind(m); err != nil {
				return err
			}
		}
	}

	var inherited []container.Mount
	for _, v := range s.HostConfig.VolumesFrom {
		ref, readOnly, err := container.VolumesFrom(v)
		if err != nil {
			return err
		}
		other, err := e.cfg.Containers.Find(ref)
		if err != nil {
			return apierror.Invalid("%v", err) // a 404 would make clients pull the image
		}
		inherited = container.Overlay(inherited, container.Inherit(other.Spec().Mounts, readOnly))
	}

	mounts := container.Overlay(inherited, requested)
	anonymous, err := container.Anonymous(s.Config, s.HostConfig, mounts)
	if err != nil {
		return err
	}

	s.Mounts = append(mounts, anonymous...)
	for i := range s.Mounts {
		m := &s.Mounts[i]
		if m.Type != mount.TypeVolume {
			continue
		}
		if m.Name == "" {
			m.Name = state.NewID()
		}
		if err := volumes.Check(m.Name, m.Options); err != nil {
			return err
		}
	}
	return nil
}

// userMounts returns a container's binds, volumes, tmpfs and files in /etc, outer ones first. Call unpinSubpaths once they
// are mounted.
func (e *Engine) userMounts(s *container.Spec) ([]specs.Mount, error) {
	mounts := oci.Tmpfs(s.HostConfig)
	etc, err := e.cfg.Names.Mounts(s)
	if err != nil {
		return nil, err
	}

	for i, m := range s.Mounts {
		m = e.standIn(m)
		source := m.Source
		switch {
		case m.Subpath != "":
			source, err = e.pinSubpath(s.ID, i, m)
		case m.Type == mount.TypeVolume:
			source = e.cfg.Volumes.Path(m.Name)
		default:
			m, err = e.cfg.Volumes.PrepareBind(m, e.cfg.Root, e.cfg.ExecRoot)
		}
		if err != nil {
			return nil, err
		}

		bind, err := oci.Bind(m, source, e.cfg.Host)
		if err != nil {
			return nil, err
		}
		mounts = append(mounts, bind)
		// A bind of the user's own over one of the three files wins.
		etc = slices.DeleteFunc(etc, func(f specs.Mount) bool { return f.Destination == m.Target })
	}

	oci.SortMounts(mounts)
	return append(mounts, etc...), nil // inside whatever the user has mounted at /etc
}

// mountPoints returns the mounts in docker's form.
func (e *Engine) mountPoints(s *container.Spec) []mobycontainer.MountPoint {
	out := []mobycontainer.MountPoint{}
	for _, m := range s.Mounts {
		p := mobycontainer.MountPoint{
			Type:        m.Type,
			Name:        m.Name,
			Source:      m.Source,
			Destination: m.Target,
			Mode:        m.Mode,
			RW:          !m.ReadOnly,
			Propagation: mount.Propagation(m.Propagation),
		}
		if m.Type == mount.TypeVolume {
			p.Source, p.Driver = e.cfg.Volumes.Path(m.Name), volume.Driver
		}
		out = append(out, p)
	}

	for _, m := range s.HostConfig.Mounts {
		if m.Type == mount.TypeTmpfs {
			out = append(out, mobycontainer.MountPoint{Type: m.Type, Destination: filepath.Clean(m.Target), RW: !m.ReadOnly})
		}
	}
	return out
}
