package volume

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/moby/sys/mountinfo"
	"golang.org/x/sys/unix"

	"github.com/minictl/minictl/runtime/container"
)

// A volume can be a directory of the host, which its options bind. A transfer assembles the new contents of such a volume beside that
// directory, so that a rename puts them in place. A symlink in the transfer's own directory leads there.

// Directory returns the directory of the host that the volume binds, or "".
func (v *Volume) Directory() string {
	if m, err := parse(v.Options); err == nil && m != nil && m.flags&unix.MS_BIND != 0 {
		return filepath.Clean(m.source)
	}
	return ""
}

// ReplacesBind reports whether the volume has container.BindLabel.
func (v *Volume) ReplacesBind() bool { return v.Labels[container.BindLabel] != "" }

// Replaceable reports whether a rename can replace a directory: it is missing, or is no symlink and involves no mount.
func Replaceable(dir string) bool {
	info, err := os.Lstat(dir)
	if err != nil {
		return errors.Is(err, fs.ErrNotExist)
	}
	resolved, err := filepath.EvalSymlinks(dir)
	if err != nil || !info.IsDir() || resolved == "/" {
		return false
	}
	inside, err := mountinfo.GetMounts(mountinfo.PrefixFilter(resolved))
	return err == nil && len(inside) == 0
}

// HasFiles reports whether a directory has entries, or cannot be read.
func HasFiles(dir string) bool {
	isEmpty, err := empty(dir)
	return !isEmpty && !errors.Is(err, fs.ErrNotExist)
}

// AssembleBeside makes a transfer assemble a volume's contents on the file system of dir.
func (l *Local) AssembleBeside(transfer, name, dir string) error {
	incoming := l.Incoming(transfer).dir
	stage := filepath.Join(filepath.Dir(dir), fmt.Sprintf(".minictl-%.12s-%.200s", transfer, name))
	if err := errors.Join(os.MkdirAll(incoming, 0o701), os.MkdirAll(filepath.Dir(dir), 0o755)); err != nil {
		return err
	}

	// The link comes first, so that RemoveIncoming finds the directory after a crash.
	if err := os.Symlink(stage, filepath.Join(incoming, name)); err != nil {
		return err
	}
	if err := os.Mkdir(stage, 0o700); err != nil {
		return err
	}
	return syncDirs(filepath.Dir(dir))
}

// removeAssembledBeside removes the directories that AssembleBeside has made for a transfer, or for all if the argument is empty.
func (l *Local) removeAssembledBeside(transfer string) error {
	root := l.Incoming("").dir
	entries, err := fs.Glob(os.DirFS(root), cmp.Or(transfer, "*")+"/*")
	for _, entry := range entries {
		if stage, linkErr := os.Readlink(filepath.Join(root, entry)); linkErr == nil {
			err = errors.Join(err, os.RemoveAll(stage))
		}
	}
	return err
}

// InstallDirectory is Install for a volume that is the directory dir.
func (l *Local) InstallDirectory(transfer, name, dir string) error {
	from := l.Incoming(transfer)
	if _, err := os.Stat(filepath.Join(from.dir, name)); err != nil {
		return fmt.Errorf("the disk of %s may not be mounted: %w", dir, err)
	}
	if !from.Missing(name) {
		if err := replace(dir, from.Path(name)); err != nil {
			return err
		}
		if err := syncDirs(filepath.Dir(dir)); err != nil {
			return err
		}
	}

	if _, err := l.Ensure(name); err != nil {
		return err
	}
	return l.Sync(name)
}
