//go:build unix

package usercache

import (
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"
)

// Dir creates a directory of the cache, and returns its path. It reports false if the user has no safe place for it.
func Dir(name string) (path string, ok bool) {
	cache, err := os.UserCacheDir()
	if err != nil || !filepath.IsAbs(cache) {
		return "", false
	}
	if os.Geteuid() == 0 && !makeForRoot(cache) {
		return "", false
	}

	own := filepath.Join(cache, "minictl")
	if os.MkdirAll(own, 0o700) != nil || !private(own) {
		return "", false
	}
	path = filepath.Join(own, name)
	return path, os.MkdirAll(path, 0o700) == nil
}

// makeForRoot creates dir, and reports whether only root can change where that path leads. Under sudo, $HOME may be another
// user's: root must neither run a program from there nor leave files there.
func makeForRoot(dir string) bool {
	if parent := filepath.Dir(dir); parent != dir && !makeForRoot(parent) {
		return false
	}
	_ = os.Mkdir(dir, 0o700) // most exist

	var st unix.Stat_t
	if unix.Lstat(dir, &st) != nil || st.Uid != 0 || st.Mode&unix.S_IFMT != unix.S_IFDIR {
		return false
	}
	return st.Mode&0o022 == 0 || st.Mode&unix.S_ISVTX != 0 // in a sticky directory, others cannot replace what is root's
}

// private reports whether only this user can write to dir.
func private(dir string) bool {
	var st unix.Stat_t
	return unix.Lstat(dir, &st) == nil && int(st.Uid) == os.Geteuid() && st.Mode&0o022 == 0
}
