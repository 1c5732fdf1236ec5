package volume

import (
	"crypto/rand"
	"os"
	"path/filepath"
)

// substituteLink is a symlink beside a directory that has replaced a lost one. Its target is the new identity. That is
// not kept in the record, so that the old identity returns with a disk that merely was not mounted.
const substituteLink = "_substitute"

func (l *Local) substitutePath(name string) string { return filepath.Join(l.dir, name, substituteLink) }

// Substitute returns the identity of a volume whose directory is or was lost, and "" for any other. Call it before Ensure.
func (l *Local) Substitute(name string) (string, error) {
	link := l.substitutePath(name)
	if !l.Missing(name) {
		id, err := os.Readlink(link)
		return id, ignoreGone(err)
	}

	id := rand.Text()
	if err := os.MkdirAll(filepath.Dir(link), 0o701); err != nil {
		return id, err
	}
	if err := ignoreGone(os.Remove(link)); err != nil {
		return id, err
	}
	return id, os.Symlink(id, link)
}
