// Package atomicfile replaces a file so that a crash leaves the old or the new content, never half of it. Once a call has
// returned, a power cut leaves the new content. moby/sys/atomicwriter does not promise that, because it does not sync the directory.
package atomicfile

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
)

// Write replaces path with a file of mode 0600.
func Write(path string, content []byte) error { return WriteMode(path, content, 0o600) }

// WriteMode replaces path with a file of the given mode, whatever the umask.
func WriteMode(path string, content []byte, mode fs.FileMode) error {
	return Stream(path, mode, func(w io.Writer) error {
		_, err := w.Write(content)
		return err
	})
}

// Stream is WriteMode for the content that write produces. If write fails, path stays as it was.
func Stream(path string, mode fs.FileMode, write func(io.Writer) error) (err error) {
	f, err := os.CreateTemp(filepath.Dir(path), "."+filepath.Base(path)+"-*")
	if err != nil {
		return err
	}
	defer func() {
		if err != nil {
			os.Remove(f.Name())
		}
	}()

	if err := errors.Join(write(f), f.Chmod(mode), f.Sync(), f.Close()); err != nil {
		return fmt.Errorf("write %s: %w", path, err)
	}
	if err := os.Rename(f.Name(), path); err != nil {
		return err
	}

	dir, err := os.Open(filepath.Dir(path))
	if err != nil {
		return err
	}
	defer dir.Close()
	return dir.Sync()
}
