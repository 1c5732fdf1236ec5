package ctrd

import (
	"cmp"
	"errors"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/containerd/containerd/v2/core/mount"
)

// dockerEnv is the empty file by which programs tell that they run in a container. Docker keeps the file in a layer between the
// image and the writable layer. Such a layer would cost every run a further snapshot, so here the file is in the writable layer,
// and Changes and Commit leave it out.
const (
	dockerEnv     = "/.dockerenv"
	dockerEnvMode = 0o755
)

// markAsContainer creates dockerEnv in a container's writable layer, unless it is there. The layer must not be mounted. A failure is
// only logged, because a full disk must not keep a container from starting again.
func (r *Runtime) markAsContainer(id string, layer []mount.Mount) {
	// With overlayfs the layer is the upper directory. Otherwise it is the source of a bind mount.
	dir := cmp.Or(upperDir(layer), layer[0].Source)

	// O_EXCL does not follow a symlink that the container has put there.
	file, err := os.OpenFile(filepath.Join(dir, dockerEnv), os.O_CREATE|os.O_EXCL|os.O_WRONLY, dockerEnvMode)
	if err == nil {
		err = errors.Join(file.Chmod(dockerEnvMode), file.Close()) // the daemon's umask may have cleared bits
	}
	if err != nil && !errors.Is(err, fs.ErrExist) {
		r.log.Warn("create "+dockerEnv, "container", id, "err", err)
	}
}
