package engine

import (
	"errors"
	"os"
	"path/filepath"
	"strconv"
	"testing"

	"github.com/containerd/errdefs"
	"golang.org/x/sys/unix"
)

// A container controls its passwd. If that is a FIFO, reading it must not block the daemon (or this test).
func TestUserFilesThatAreNone(t *testing.T) {
	dir := t.TempDir()
	if err := os.Mkdir(filepath.Join(dir, "etc"), 0o755); err != nil {
		t.Fatal(err)
	}
	if err := unix.Mkfifo(filepath.Join(dir, "etc/passwd"), 0o644); err != nil {
		t.Fatal(err)
	}

	if _, err := readUserFiles(dir); !errdefs.IsInvalidArgument(err) {
		t.Errorf("err = %v", err)
	}
}

// A symlink in a container cannot lead to the host's files.
func TestUserFilesStayInside(t *testing.T) {
	root := t.TempDir()
	if err := errors.Join(os.Mkdir(filepath.Join(root, "etc"), 0o755), os.Symlink("/etc/passwd", filepath.Join(root, "etc/passwd"))); err != nil {
		t.Fatal(err)
	}

	if u, err := readUserFiles(root); err == nil && len(u.passwd) > 0 {
		t.Errorf("a container's link led to the host's passwd: %s", u.passwd)
	}
}

func TestUserCacheIsBounded(t *testing.T) {
	var cache userCache
	for i := range 3 * maxCachedUsers {
		cache.add(strconv.Itoa(i), userFiles{})
	}
	if len(cache.files) > maxCachedUsers {
		t.Errorf("it has %d images", len(cache.files))
	}
}
