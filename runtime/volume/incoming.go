package volume

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
)

// incomingDir holds contents that are not yet a volume's, at <transfer>/<name>/_data. No volume can have its name.
const incomingDir = ".incoming"

// Incoming returns the place where a transfer assembles its volumes.
func (l *Local) Incoming(transfer string) *Local {
	return NewLocal(filepath.Join(l.dir, incomingDir, transfer))
}

// RemoveIncoming removes what is left of a transfer, or of all transfers if the argument is empty.
func (l *Local) RemoveIncoming(transfer string) error { return os.RemoveAll(l.Incoming(transfer).dir) }

// Install durably makes what a transfer has assembled the volume's contents. RemoveIncoming removes the former contents.
// It can be repeated after a crash.
func (l *Local) Install(transfer, name string) error {
	if from := l.Incoming(transfer); !from.missing(name) {
		if err := os.MkdirAll(filepath.Join(l.dir, name), 0o701); err != nil {
			return err
		}
		if err := ignoreGone(os.Rename(l.Path(name), from.Path(name)+".old")); err != nil {
			return err
		}
		if err := os.Rename(from.Path(name), l.Path(name)); err != nil {
			return err
		}
	}

	if err := ignoreGone(os.Remove(l.substitutePath(name))); err != nil {
		return err
	}
	return l.Sync(name)
}

// missing reports whether the volume's directory does not exist.
func (l *Local) missing(name string) bool {
	_, err := os.Lstat(l.Path(name))
	return errors.Is(err, fs.ErrNotExist)
}

// Sync makes the existence of the volume's directory survive a power cut.
func (l *Local) Sync(name string) error {
	for _, dir := range []string{l.Path(name), filepath.Join(l.dir, name), l.dir, filepath.Dir(l.dir)} {
		f, err := os.Open(dir)
		if err != nil {
			return err
		}
		if err := errors.Join(f.Sync(), f.Close()); err != nil {
			return err
		}
	}
	return nil
}
