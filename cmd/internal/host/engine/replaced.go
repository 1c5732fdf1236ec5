package engine

import (
	"context"
	"errors"
	"io/fs"
	"os"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/types/mount"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/runtime/archive"
)

// ContainerReplaced returns the sources of a running container's binds that lead to another file than when it started, or to none.
// A bind holds on to its file through a new checkout, an editor's rename or a link that is moved.
func (fsys *Filesystems) ContainerReplaced(_ context.Context, ref string, onlyRemoved bool) (sources []string, err error) {
	c, err := fsys.containers.Find(ref)
	if err != nil {
		return nil, err
	}

	spec := c.Spec()
	err = fsys.files.ProcessFiles(c.ID, c.Status().Pid, func(root *archive.Root) error {
		for _, m := range spec.Mounts {
			if m.Type != mount.TypeBind || api.IsDockerSocket(m.Source) || fsys.mounter.isAPISocket(m.Source) {
				continue // renewSockets keeps the binds of sockets current
			}

			if fsys.volumes.Storage.Reach(m) != nil {
				continue // nobody can tell
			}

			now, err := os.Stat(fsys.mounter.standIn(&spec, m).Source)
			if errors.Is(err, fs.ErrNotExist) || err == nil && !onlyRemoved && root.Differs(m.Target, now) {
				sources = append(sources, m.Source)
			}
		}
		return nil
	})
	if errdefs.IsUnavailable(err) { // it does not run, and so holds nothing
		return nil, nil
	}
	return sources, err
}
