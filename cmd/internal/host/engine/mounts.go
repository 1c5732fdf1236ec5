package engine

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	mobycontainer "github.com/moby/moby/api/types/container"
	"github.com/moby/moby/api/types/mount"
	"github.com/moby/sys/mountinfo"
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
		if m := e.standIn(m); m.Type == mount.TypeBind && !m.Create {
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
			err = e.prepareBind(&m)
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

// prepareBind creates a missing source directory for -v, as docker does, and refuses it for --mount.
func (e *Engine) prepareBind(b *container.Mount) error {
	if b.Create {
		if err := makeSource(b.Source); err != nil {
			return fmt.Errorf("bind %s: %w", b.Source, err)
		}
	} else if err := missingSource(*b); err != nil {
		return err
	}

	err := checkPropagation(*b)
	if err != nil && b.Propagation == "rslave" && b.Overlaps(e.cfg.Root, e.cfg.ExecRoot) {
		b.Propagation, err = "rprivate", nil // the host shares no mounts, and the user asked for no propagation
	}
	return err
}

// makeSource creates a directory if the path does not exist.
func makeSource(path string) error {
	if _, err := os.Stat(path); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return os.MkdirAll(path, 0o755)
}

// missingSource refuses a bind whose source does not exist.
func missingSource(b container.Mount) error {
	_, err := os.Stat(b.Source)
	if errors.Is(err, fs.ErrNotExist) {
		return apierror.Invalid("invalid mount config for type \"bind\": bind source path does not exist: %s", b.Source)
	}
	if err != nil {
		return apierror.Invalid("invalid mount config for type \"bind\": %v", err)
	}
	return nil
}

// checkPropagation refuses a propagation that the kernel would silently ignore, because the source's mount is not shared.
func checkPropagation(b container.Mount) error {
	shared, slave := strings.HasSuffix(b.Propagation, "shared"), strings.HasSuffix(b.Propagation, "slave")
	if !shared && !slave {
		return nil
	}

	source, err := filepath.EvalSymlinks(b.Source)
	if err != nil {
		return fmt.Errorf("bind %s: %w", b.Source, err)
	}

	all, err := mountinfo.GetMounts(mountinfo.ParentsFilter(source))
	if err != nil {
		return fmt.Errorf("bind %s: %w", b.Source, err)
	}

	var on *mountinfo.Info // the innermost
	for _, m := range all {
		if on == nil || len(m.Mountpoint) >= len(on.Mountpoint) {
			on = m
		}
	}

	switch {
	case on == nil || strings.Contains(on.Optional, "shared:"):
	case shared:
		return apierror.Invalid("path %s is mounted on %s but it is not a shared mount", b.Source, on.Mountpoint)
	case !strings.Contains(on.Optional, "master:"):
		return apierror.Invalid("path %s is mounted on %s but it is not a shared or slave mount", b.Source, on.Mountpoint)
	}
	return nil
}
