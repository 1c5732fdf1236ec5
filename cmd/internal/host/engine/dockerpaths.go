package engine

import (
	"errors"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"slices"
	"syscall"

	"github.com/moby/moby/api/types/mount"

	"github.com/minictl/minictl/runtime/container"
)

// dockerVolumes is where tools such as Portainer's agent look for volumes.
const dockerVolumes = "/var/lib/docker/volumes"

// standIn returns a bind with our socket or volumes in place of docker's, if the host lacks those. Nothing is created at
// docker's paths, so docker can be installed or started later.
func (mt *mounter) standIn(m container.Mount) container.Mount {
	switch {
	case isDockerSocket(m.Source) && len(mt.sockets) > 0 && !listening(m.Source):
		m.Source = mt.sockets[0]
	case filepath.Clean(m.Source) == dockerVolumes && absent(m.Source):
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
		if m.Type != mount.TypeBind || !isDockerSocket(m.Source) && !mt.isAPISocket(m.Source) {
			continue
		}
		if err := mt.files.RebindSocket(s.ID, pid, mt.standIn(m).Source, m.Target, m.ReadOnly); err != nil {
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

func isDockerSocket(path string) bool {
	path = filepath.Clean(path)
	return path == "/var/run/docker.sock" || path == "/run/docker.sock"
}

// listening reports whether a program has a stream socket at path. It asks for the wrong type of socket, because a real
// connection would make systemd start docker.
func listening(path string) bool {
	c, err := net.Dial("unixgram", path)
	if err == nil {
		_ = c.Close()
	}
	return errors.Is(err, syscall.EPROTOTYPE)
}

func absent(path string) bool {
	_, err := os.Stat(path)
	return errors.Is(err, fs.ErrNotExist)
}

func sameFile(a, b string) bool {
	first, errA := os.Stat(a)
	second, errB := os.Stat(b)
	return errA == nil && errB == nil && os.SameFile(first, second)
}
