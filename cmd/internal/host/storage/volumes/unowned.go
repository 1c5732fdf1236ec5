package volumes

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"syscall"

	"github.com/minictl/minictl/runtime/container"
)

// GiveUnowned makes a container's user the owner of its writable volumes that are unowned; see manifest.Manifest.
func (mt *Mounter) GiveUnowned(s *container.Spec, uid, gid int) error {
	for _, m := range mountsOf(s) {
		e := mt.table.find(m.Name)
		if uid == 0 || m.ReadOnly || e == nil || !e.record().Manifest.IsUnowned {
			continue
		}
		if err := chownFromRoot(mt.storage.Path(m.Name), uid, gid); err != nil {
			return fmt.Errorf("give volume %s to user %d: %w", m.Name, uid, err)
		}
	}
	return nil
}

// chownFromRoot changes the owner of root's files in dir. It does nothing unless dir itself belongs to root. dir is
// changed last, so that an interrupted run is repeated, and a completed run is not.
func chownFromRoot(dir string, uid, gid int) error {
	root, err := os.OpenRoot(dir)
	if err != nil {
		return err
	}
	defer root.Close()

	isRoots := func(name string) bool {
		info, err := root.Lstat(name)
		return err == nil && info.Sys().(*syscall.Stat_t).Uid == 0
	}
	if !isRoots(".") {
		return nil
	}

	err = fs.WalkDir(root.FS(), ".", func(name string, _ fs.DirEntry, err error) error {
		if err == nil && name != "." && isRoots(name) {
			err = root.Lchown(name, uid, gid)
		}
		if errors.Is(err, fs.ErrNotExist) { // another container has removed the file
			return nil
		}
		return err
	})
	if err != nil {
		return err
	}
	return root.Lchown(".", uid, gid)
}
