package engine

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"sync"

	"github.com/opencontainers/runtime-spec/specs-go"

	"github.com/minictl/minictl/runtime/archive"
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

// lookup resolves the user of a container's process, and its home directory. Only a pristine container, whose files
// are still its image's, uses and fills the cache.
func (c *userCache) lookup(ctx context.Context, s *container.Spec, isPristine bool) (specs.User, string, error) {
	asked, extra := s.Config.User, s.HostConfig.GroupAdd
	c.mu.Lock()
	files, isCached := c.files[s.ImageID]
	c.mu.Unlock()

	if !isCached || !isPristine || oci.NeedsFiles(asked, extra) {
		err := c.roots.ReadRootFS(ctx, s.ID, func(root string) (err error) {
			files, err = readUserFiles(root)
			return err
		})
		if err != nil {
			return specs.User{}, "", fmt.Errorf("look up user: %w", err)
		}
	}
	if !isCached && isPristine {
		c.add(s.ImageID, files)
	}
	return oci.User(asked, files.passwd, files.group, extra)
}

// readUserFiles reads both files below dir. Symlinks resolve as in the container: in images built with Nix, both
// files are absolute links.
func readUserFiles(dir string) (userFiles, error) {
	root, err := archive.Open(dir)
	if err != nil {
		return userFiles{}, err
	}
	defer root.Close()

	read := func(name string) ([]byte, error) {
		content, err := root.Head(name, maxUserFile)
		// Users hide a file by mounting /dev/null on it.
		if errors.Is(err, fs.ErrNotExist) || errors.Is(err, archive.ErrNotRegular) {
			return nil, nil
		}
		return content, err
	}

	var u userFiles
	if u.passwd, err = read("etc/passwd"); err != nil {
		return u, err
	}

	u.group, err = read("etc/group")
	return u, err
}
