package dnsd

import (
	"context"
	"os"
	"path/filepath"
	"slices"

	"github.com/fsnotify/fsnotify"
)

// WatchHost calls changed once at the start and then whenever the host's resolver configuration changes, until ctx
// ends.
func WatchHost(ctx context.Context, changed func()) error {
	return watchFiles(ctx, changed, "/etc/resolv.conf", ResolvedPath)
}

// watchFiles watches the files' directories, because such files are usually replaced and may be symlinks.
func watchFiles(ctx context.Context, changed func(), paths ...string) error {
	w, err := fsnotify.NewWatcher()
	if err != nil {
		return err
	}
	defer w.Close()

	for {
		watched, err := addDirs(w, paths)
		if err != nil {
			return err
		}
		changed()

		for again := true; again; {
			select {
			case <-ctx.Done():
				return ctx.Err()
			case err := <-w.Errors:
				return err
			case e := <-w.Events:
				again = e.Op == fsnotify.Chmod || !slices.Contains(watched, e.Name)
			}
		}
	}
}

// addDirs watches the directories of the files and of their symlink targets, and returns the paths whose events matter.
// For a missing directory it watches the parent and returns the directory's path.
func addDirs(w *fsnotify.Watcher, paths []string) ([]string, error) {
	names := slices.Clone(paths)
	for _, p := range paths {
		if to, err := filepath.EvalSymlinks(p); err == nil {
			names = append(names, to)
		}
	}

	for i, name := range names {
		err := w.Add(filepath.Dir(name))
		if os.IsNotExist(err) {
			names[i] = filepath.Dir(name)
			if err = w.Add(filepath.Dir(names[i])); os.IsNotExist(err) {
				err = nil // a host without systemd
			}
		}
		if err != nil {
			return nil, err
		}
	}
	return names, nil
}
