package engine

import (
	"maps"
	"os"
	"path/filepath"
	"slices"

	"github.com/moby/moby/api/types/mount"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/host/storage/dockerroot"
	"github.com/minictl/minictl/runtime/container"
)

// chooseDockerSocket gives api.LabelDockerSocket to a new container that mounts docker's socket or volumes, so that the container
// keeps the same ones whether docker runs later or not.
func chooseDockerSocket(s *container.Spec, mounts []container.Mount) {
	isDockers := func(m container.Mount) bool { return api.IsDockerSocket(m.Source) || api.IsDockerVolumes(m.Source) }
	if s.Config.Labels[api.LabelDockerSocket] != "" || !slices.ContainsFunc(mounts, isDockers) {
		return
	}

	labels := map[string]string{}
	maps.Copy(labels, s.Config.Labels)
	labels[api.LabelDockerSocket] = api.SocketOfMinictl
	if dockerroot.Listens() {
		labels[api.LabelDockerSocket] = api.SocketOfDocker
	}
	s.Config.Labels = labels
}

// standIn returns a container's bind with our socket or volumes in place of docker's, unless the container is to have docker's.
// Nothing is created at docker's paths, so docker can be installed or started later.
func (mt *mounter) standIn(s *container.Spec, m container.Mount) container.Mount {
	getsDockers := s.Config.Labels[api.LabelDockerSocket] == api.SocketOfDocker
	switch {
	case api.IsDockerSocket(m.Source) && len(mt.sockets) > 0 && !getsDockers:
		m.Source = mt.sockets[0]
	case api.IsDockerVolumes(m.Source) && (!getsDockers || absent(m.Source)):
		m.Source = filepath.Join(mt.root, "volumes")
		_ = os.Mkdir(m.Source, 0o701) // as the first volume would; the mount reports a failure
		if m.Propagation == "" || m.Propagation == "rprivate" {
			m.Propagation = "rslave" // or the container would keep volumes' file systems mounted
		}
	}
	return m
}

// renewSockets gives a running container this daemon's API sockets in place of an earlier daemon's.
func (mt *mounter) renewSockets(s container.Spec, pid int) {
	for _, m := range s.Mounts {
		if m.Type != mount.TypeBind || !api.IsDockerSocket(m.Source) && !mt.isAPISocket(m.Source) {
			continue
		}
		if err := mt.files.RebindSocket(s.ID, pid, mt.standIn(&s, m).Source, m.Target, m.ReadOnly); err != nil {
			mt.log.Warn("a container cannot reach the API until it is restarted", "container", s.ID, "err", err)
		}
	}
}

// isAPISocket compares names first, because a look at another bind's source could hang on a file server.
func (mt *mounter) isAPISocket(path string) bool {
	return slices.ContainsFunc(mt.sockets, func(own string) bool {
		return filepath.Base(own) == filepath.Base(path) && sameFile(own, path)
	})
}

func sameFile(a, b string) bool {
	first, errA := os.Stat(a)
	second, errB := os.Stat(b)
	return errA == nil && errB == nil && os.SameFile(first, second)
}
