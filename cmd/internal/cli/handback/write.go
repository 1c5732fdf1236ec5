package handback

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"runtime"
)

// write puts a tree into a directory that is new or empty. After an error, the directory is as before. failedLinks are the symbolic links
// that could not be made, as on Windows without the privilege for that.
func write(ctx context.Context, dir string, files tree) (failedLinks []string, err error) {
	before, err := prepareDir(dir)
	if err != nil {
		return nil, err
	}

	root, err := os.OpenRoot(dir)
	if err == nil {
		w := writer{root: root, created: map[string]bool{}}
		if failedLinks, err = w.writeTree(ctx, files); err != nil {
			err = errors.Join(err, w.removeCreated())
		}
		root.Close()
	}

	switch {
	case err == nil:
		return failedLinks, nil
	case before == nil:
		return nil, errors.Join(err, os.Remove(dir))
	}
	return nil, errors.Join(err, os.Chmod(dir, before.Mode()))
}

// prepareDir creates a directory, or checks that it is empty. before is nil for a new one.
func prepareDir(dir string) (before fs.FileInfo, err error) {
	before, err = os.Stat(dir)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, os.MkdirAll(dir, fs.ModePerm)
	}
	if err != nil {
		return nil, err
	}
	if !before.IsDir() {
		return nil, fmt.Errorf("%s is a file: name a new or empty directory with -o", dir)
	}

	entries, err := os.ReadDir(dir)
	if err == nil && len(entries) > 0 {
		err = fmt.Errorf("%s is not empty: name a new or empty directory with -o", dir)
	}
	return before, err
}

// writer writes below a root, which no path or link can leave.
type writer struct {
	root    *os.Root
	created map[string]bool // the entries directly in root
}

func (w writer) writeTree(ctx context.Context, files tree) (failedLinks []string, err error) {
	// Compose files may hold passwords. But if a service mounts the whole project, the directory's mode is part of the release.
	if _, isMounted := files["."]; !isMounted && runtime.GOOS != "windows" {
		if err := w.root.Chmod(".", 0o700); err != nil {
			return nil, err
		}
	}

	var links []string
	for _, name := range files.names() {
		if files[name].mode.Type() == fs.ModeSymlink {
			links = append(links, name)
		} else if err := errors.Join(ctx.Err(), w.writeEntry(name, files[name])); err != nil {
			return nil, fmt.Errorf("write %s: %w", name, err)
		}
	}
	// Links come last, so that no file is written through one.
	for _, name := range links {
		if w.writeEntry(name, files[name]) != nil {
			failedLinks = append(failedLinks, name)
		}
	}
	return failedLinks, nil
}

func (w writer) writeEntry(name string, e entry) error {
	local, err := filepath.Localize(name)
	if err != nil {
		return fmt.Errorf("this system has no such file name: %w", err)
	}
	top := local
	for filepath.Dir(top) != "." {
		top = filepath.Dir(top)
	}
	w.created[top] = true
	if err := w.root.MkdirAll(filepath.Dir(local), fs.ModePerm); err != nil {
		return err
	}

	switch e.mode.Type() {
	case fs.ModeSymlink:
		return w.root.Symlink(filepath.FromSlash(string(e.data)), local)
	case fs.ModeDir:
		err = w.root.MkdirAll(local, fs.ModePerm)
	default:
		err = w.createFile(local, e)
	}
	if err != nil {
		return err
	}
	return w.setAttributes(local, e)
}

// createFile fails if the file exists, as when a file system takes two names for the same.
func (w writer) createFile(name string, e entry) error {
	mode := fs.FileMode(0o666)
	if e.mode&0o100 != 0 {
		mode = fs.ModePerm
	}
	f, err := w.root.OpenFile(name, os.O_WRONLY|os.O_CREATE|os.O_EXCL, mode)
	if err != nil {
		return err
	}
	_, err = f.Write(e.data)
	return errors.Join(err, f.Close())
}

// setAttributes restores an owner and a mode as far as this user may. A deploy keeps the running ones for a file that looks like a plain
// checkout's, and takes all else for a deliberate chmod or chown. So a file gets either its exact mode or the umask's.
func (w writer) setAttributes(name string, e entry) error {
	if runtime.GOOS == "windows" {
		return nil
	}
	_ = w.root.Chown(name, e.uid, e.gid) // only root can give a file away

	mode := e.mode.Perm()
	isDefault := mode == defaultFileMode || mode == defaultDirMode
	dependsOnGroup := mode&0o044 == 0o040
	if isDefault || dependsOnGroup && w.root.Chown(name, -1, e.gid) != nil {
		return nil
	}
	if e.mode.IsDir() {
		mode |= 0o700 // it has yet to be filled
	}
	return w.root.Chmod(name, mode|0o600)
}

func (w writer) removeCreated() (err error) {
	for name := range w.created {
		if name != "." {
			err = errors.Join(err, w.root.RemoveAll(name))
		}
	}
	return err
}
