package volume

import (
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	"golang.org/x/sys/unix"
)

// filledLink is a symlink beside a directory that Fill has populated. Its target is a hash of the image's files; see
// summary. If a power cut loses the link, the files count as user data.
const filledLink = "_filled"

// Exists reports whether the directory of all volumes has an entry of that name.
func (l *Local) Exists(name string) bool {
	_, err := os.Lstat(filepath.Join(l.dir, name))
	return err == nil
}

// HoldsData reports whether the volume has files that do not come from an image. It returns true if in doubt.
func (l *Local) HoldsData(name string) bool {
	entries, err := os.ReadDir(filepath.Join(l.dir, name))
	// minictl itself creates only these four entries. Somebody else has put any other there, so it counts as data.
	foreign := func(e fs.DirEntry) bool {
		return !slices.Contains([]string{dataDir, fillDir, filledLink, substituteLink}, e.Name())
	}
	if ignoreGone(err) != nil || slices.ContainsFunc(entries, foreign) {
		return true
	}

	filled, _ := os.Readlink(filepath.Join(l.dir, name, filledLink))
	now, err := summary(l.Path(name))
	return err != nil || now != "" && now != filled
}

// noteFilled writes filledLink for stage, the directory into which Fill has copied an image's files.
func (l *Local) noteFilled(name, stage string) error {
	sum, err := summary(stage)
	if err != nil || sum == "" {
		return err
	}

	link := filepath.Join(l.dir, name, filledLink)
	if err := ignoreGone(os.Remove(link)); err != nil {
		return err
	}
	return os.Symlink(sum, link)
}

// summary returns a hash of the names, sizes and times of the files and symlinks below dir, or "" if there are none. Directories,
// sockets, owners and modes do not count: many entry points make or change those at each start.
func summary(dir string) (string, error) {
	h, files := sha256.New(), 0
	err := Walk(dir, func(path []byte, st *unix.Stat_t) error {
		if kind := st.Mode & unix.S_IFMT; kind == unix.S_IFREG || kind == unix.S_IFLNK {
			files++
			fmt.Fprintf(h, "%q %d %d\n", path, st.Size, st.Mtim.Nano())
		}
		return nil
	})

	if files == 0 {
		return "", err
	}
	return hex.EncodeToString(h.Sum(nil)[:16]), err
}
