package engine

import (
	"log/slog"
	"path/filepath"
	"slices"

	mobycontainer "github.com/moby/moby/api/types/container"
	"github.com/moby/moby/api/types/mount"
	"github.com/opencontainers/runtime-spec/specs-go"

	"github.com/minictl/minictl/cmd/internal/api/apierror"
	"github.com/minictl/minictl/cmd/internal/host/network/discovery"
	"github.com/minictl/minictl/cmd/internal/host/state"
	"github.com/minictl/minictl/cmd/internal/host/state/inventory"
	"github.com/minictl/minictl/cmd/internal/host/storage/volumes"
	"github.com/minictl/minictl/runtime/container"
	"github.com/minictl/minictl/runtime/oci"
	"github.com/minictl/minictl/runtime/volume"
)

// mounter prepares the host's side of containers' mounts: binds, volumes and their subpaths, the API's sockets, and
// shared memory.
type mounter struct {
	log        *slog.Logger
	root       string
	execRoot   string
	sockets    []string
	host       oci.Host
	containers *inventory.Inventory
	volumes    *volumes.Volumes
	names      *discovery.Names
	files      Files
}

func newMounter(cfg Config) *mounter {
	return &mounter{
		log:        cfg.Log,
		root:       cfg.Root,
		execRoot:   cfg.ExecRoot,
		sockets:    cfg.Sockets,
		host:       cfg.Host,
		containers: cfg.Containers,
		volumes:    cfg.Volumes,
		names:      cfg.Names,
		files:      cfg.Files,
	}
}

// resolveMounts computes a new container's mounts: --volumes-from, then its own flags, then the image's volumes. It names
// anonymous volumes.
func (mt *mounter) resolveMounts(s *container.Spec) error {
	requested, err := container.Mounts(s.HostConfig, mt.root, mt.execRoot)
	if err != nil {
		return err
	}

	chooseDockerSocket(s, requested)
	for _, m := range requested {
		if err := m.CheckDataRoot(mt.root); err != nil {
			return err
		}
		if m := mt.standIn(s, m); m.Type == mount.TypeBind {
			if err := mt.volumes.Storage.CheckBind(m); err != nil {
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
		other, err := mt.containers.Find(ref)
		if err != nil {
			return apierror.Invalid("%v", err) // a 404 would make clients pull the image
		}
		inherited = container.Overlay(inherited, container.Inherit(other.Spec().Mounts, readOnly))
	}

	chooseDockerSocket(s, inherited)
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
func (mt *mounter) userMounts(s *container.Spec) ([]specs.Mount, error) {
	mounts := oci.Tmpfs(s.HostConfig)
	etc, err := mt.names.Mounts(s)
	if err != nil {
		return nil, err
	}

	for i, m := range s.Mounts {
		m = mt.standIn(s, m)
		source := m.Source
		switch {
		case m.Subpath != "":
			source, err = mt.pinSubpath(s.ID, i, m)
		case m.Type == mount.TypeVolume:
			source = mt.volumes.Storage.Path(m.Name)
		default:
			m, err = mt.volumes.Storage.PrepareBind(m, mt.root, mt.execRoot)
		}
		if err != nil {
			return nil, err
		}

		bind, err := oci.Bind(m, source, mt.host)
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
func (in *Inspector) mountPoints(s *container.Spec) []mobycontainer.MountPoint {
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
			p.Source, p.Driver = in.volumes.Storage.Path(m.Name), volume.Driver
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
