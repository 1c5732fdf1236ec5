package engine

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"sync"

	"github.com/opencontainers/runtime-spec/specs-go"
	"golang.org/x/sys/unix"

	"github.com/minictl/minictl/cmd/internal/api/apierror"
	"github.com/minictl/minictl/runtime/container"
	"github.com/minictl/minictl/runtime/oci"
)

// maxUserFile bounds how much is read of passwd and group, which the container controls.
const maxUserFile = 4 << 20

// maxCachedUsers is the number of images at which the userCache starts over. Every deploy brings a new image.
const maxCachedUsers = 100

// userFiles are a container's /etc/passwd and /etc/group.
type userFiles struct{ passwd, group []byte }

// userCache keeps root's entry per image: most containers run as root, and mounting each one's root file system just to
// read that again would double a start's mounts.
type userCache struct {
	roots Files

	mu    sync.Mutex
	files map[string]userFiles // by image ID
}

func (c *userCache) add(imageID string, files userFiles) {
	c.mu.Lock()
	defer c.mu.Unlock()

	if c.files == nil || len(c.files) >= maxCachedUsers {
		c.files = map[string]userFiles{}
	}
	c.files[imageID] = files
}

// lookup resolves the user of a container's process, and its home directory.
func (c *userCache) lookup(ctx context.Context, s *container.Spec) (specs.User, string, error) {
	asked, extra := s.Config.User, s.HostConfig.GroupAdd
	c.mu.Lock()
	files, ok := c.files[s.ImageID]
	c.mu.Unlock()

	if !ok || oci.NeedsFiles(asked, extra) {
		err := c.roots.RootFS(ctx, s.ID, func(root string) (err error) {
			files, err = readUserFiles(root)
			return err
		})
		if err != nil {
			return specs.User{}, "", fmt.Errorf("look up user: %w", err)
		}

		if !ok {
			c.add(s.ImageID, files)
		}
	}
	return oci.User(asked, files.passwd, files.group, extra)
}

// readUserFiles reads both files below root. os.Root keeps a link in the container from leading outside.
func readUserFiles(dir string) (userFiles, error) {
	root, err := os.OpenRoot(dir)
	if err != nil {
		return userFiles{}, err
	}
	defer root.Close()

	read := func(name string) ([]byte, error) {
		f, err := root.OpenFile(name, os.O_RDONLY|unix.O_NONBLOCK, 0) // opening a FIFO would block
		if errors.Is(err, fs.ErrNotExist) {
			return nil, nil
		}
		if err != nil {
			return nil, err
		}
		defer f.Close()
		if fi, err := f.Stat(); err != nil || !fi.Mode().IsRegular() {
			return nil, errors.Join(err, apierror.Invalid("the container's /%s is not a regular file", name))
		}
		return io.ReadAll(io.LimitReader(f, maxUserFile))
	}

	var u userFiles
	if u.passwd, err = read("etc/passwd"); err != nil {
		return u, err
	}

	u.group, err = read("etc/group")
	return u, err
}
