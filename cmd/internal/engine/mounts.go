package engine

import (
	"path/filepath"
	"slices"

	mobycontainer "github.com/moby/moby/api/types/container"
	"github.com/moby/moby/api/types/mount"
	"github.com/opencontainers/runtime-spec/specs-go"

	"github.com/minictl/minictl/cmd/internal/apierror"
	"github.com/minictl/minictl/cmd/internal/state"
	"github.com/minictl/minictl/cmd/internal/volumes"
	"github.com/minictl/minictl/runtime/container"
	"github.com/minictl/minictl/runtime/oci"
	"github.com/minictl/minictl/runtime/volume"
)

// resolveMounts says what the new container gets mounted: what other containers have, over that what the flags ask for,
// and volumes where the image wants them. Each volume has its name afterwards.
func (e *Engine) resolveMounts(s *container.Spec) error {
	wished, err := container.Mounts(s.HostConfig, e.cfg.Root, e.cfg.ExecRoot)
	if err != nil {
		return err
	}

	for _, m := range wished {
		if m.Type == mount.TypeBind && !m.Create {
			if err := missingSource(m); err != nil {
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
		other, err := e.find(ref)
		if err != nil {
			return apierror.Invalid("%v", err) // a 404 would make clients pull the image
		}
		inherited = container.Overlay(inherited, container.Inherit(other.specCopy().Mounts, readOnly))
	}

	mounts := container.Overlay(inherited, wished)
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

// userMounts are the binds, volumes, tmpfs and the three files of a container, outer ones first.
func (e *Engine) userMounts(s *container.Spec) ([]specs.Mount, error) {
	mounts := oci.Tmpfs(s.HostConfig)
	etc, err := e.etcFiles(s)
	if err != nil {
		return nil, err
	}

	for _, m := range s.Mounts {
		source := m.Source
		if m.Type == mount.TypeVolume {
			source = e.cfg.Volumes.Path(m.Name)
		} else if err := e.prepareBind(&m); err != nil {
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

// mountPoints are the mounts in docker's form.
func (e *Engine) mountPoints(s *container.Spec) []mobycontainer.MountPoint {
	out := []mobycontainer.MountPoint{}
	for _, m := range s.Mounts {
		p := mobycontainer.MountPoint{
			Type: m.Type, Name: m.Name, Source: m.Source, Destination: m.Target, Mode: m.Mode, RW: !m.ReadOnly, Propagation: mount.Propagation(m.Propagation),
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
