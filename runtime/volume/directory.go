package volume

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/moby/sys/mountinfo"
	"golang.org/x/sys/unix"
)

// A volume's options can bind a directory of the host. A transfer is an operation that brings a volume's data to this
// host, such as a move or a restore, and the arguments named transfer are its ID. It assembles the new contents of such
// a volume in a staging directory beside the host directory, so that a rename installs them. A symlink in the
// transfer's own directory points to the staging directory. A mount point cannot be renamed, so an empty mount point
// gets the staging directory inside.

// stagePrefix begins the name of the directory in which a transfer assembles the contents.
const stagePrefix = ".minictl-"

// Directory returns the directory of the host that the volume binds, or "".
func (v *Volume) Directory() string {
	if m, err := parse(v.Options); err == nil && m != nil && m.flags&unix.MS_BIND != 0 {
		return filepath.Clean(m.source)
	}
	return ""
}

// ReplacesBind reports whether a deploy has put the volume in place of a bind mount, so that the directory can be
// copied.
func (v *Volume) ReplacesBind() bool { return v.Manifest.Bind != "" }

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

// HasFiles reports whether a directory has entries other than a transfer's stage and an empty lost+found, or cannot be read.
func HasFiles(dir string) bool {
	f, err := os.Open(dir)
	if err != nil {
		return !errors.Is(err, fs.ErrNotExist)
	}
	defer f.Close()

	for {
		names, err := f.Readdirnames(1)
		if err != nil {
			return !errors.Is(err, io.EOF)
		}
		isOfNewDisk := names[0] == "lost+found" && !HasFiles(filepath.Join(dir, names[0]))
		if !isOfNewDisk && !strings.HasPrefix(names[0], stagePrefix) {
			return true
		}
	}
}

// AssembleBeside makes a transfer assemble a volume's contents on the file system of dir.
func (l *Local) AssembleBeside(transfer, name, dir string) error {
	incoming := l.Incoming(transfer).dir
	parent := filepath.Dir(dir)
	if !Replaceable(dir) && !HasFiles(dir) {
		parent = dir
	}
	// The ID and the name are cut, so that the result fits into the 255 bytes of a file name.
	stage := filepath.Join(parent, fmt.Sprintf("%s%.12s-%.200s", stagePrefix, transfer, name))
	if err := errors.Join(os.MkdirAll(incoming, 0o701), os.MkdirAll(parent, 0o755)); err != nil {
		return err
	}

	// The link comes first, so that RemoveIncoming finds the directory after a crash.
	if err := os.Symlink(stage, filepath.Join(incoming, name)); err != nil {
		return err
	}
	if err := os.Mkdir(stage, 0o700); err != nil {
		return err
	}
	return syncDirs(parent)
}

// AssemblesInside reports whether AssembleBeside has put its stage into dir itself.
func (l *Local) AssemblesInside(transfer, name, dir string) bool {
	stage, err := os.Readlink(filepath.Join(l.Incoming(transfer).dir, name))
	return err == nil && filepath.Dir(stage) == dir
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

// InstallDirectory durably gives dir, the host directory that a volume binds, the contents that a transfer has
// assembled. It can be repeated after a crash.
func (l *Local) InstallDirectory(transfer, name, dir string) error {
	from := l.Incoming(transfer)
	// Stat follows the symlink to the staging directory, which is on the disk of dir.
	if _, err := os.Stat(filepath.Join(from.dir, name)); err != nil {
		return fmt.Errorf("the disk of %s may not be mounted: %w", dir, err)
	}
	if l.AssemblesInside(transfer, name, dir) {
		if err := moveEntries(from.Path(name), dir); err != nil {
			return err
		}
	} else if !from.Missing(name) { // if the contents are missing, an earlier call has renamed them already
		if err := replace(dir, from.Path(name)); err != nil {
			return err
		}
		if err := syncDirs(filepath.Dir(dir)); err != nil {
			return err
		}
	}

	if _, err := l.Ensure(name); err != nil { // creates the mount point that dir is bound to
		return err
	}
	return l.Sync(name)
}

// moveEntries durably gives dir the entries and the attributes of assembled. It can be repeated after a crash.
func moveEntries(assembled, dir string) error {
	from, err := os.Open(assembled)
	if err != nil {
		return err
	}
	defer from.Close()
	to, err := os.Open(dir)
	if err != nil {
		return err
	}
	defer to.Close()

	names, err := from.Readdirnames(-1)
	if err != nil {
		return err
	}
	for _, name := range names {
		// Unlike os.Rename, this replaces the empty lost+found of a new disk.
		if err := unix.Renameat(fd(from), name, fd(to), name); err != nil {
			return fmt.Errorf("move %s into %s: %w", name, dir, err)
		}
	}
	const ignoresRefusals = true // a mounted share may not let root choose owners
	return errors.Join(copyAttributes(from, to, ignoresRefusals), to.Sync())
}
