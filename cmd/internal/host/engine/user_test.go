package engine

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"strconv"
	"testing"

	mobycontainer "github.com/moby/moby/api/types/container"
	"golang.org/x/sys/unix"

	"github.com/minictl/minictl/runtime/container"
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

	if u, err := readUserFiles(dir); err != nil || len(u.passwd) > 0 {
		t.Errorf("passwd %q, %v; want an empty one", u.passwd, err)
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

func TestUserFilesFollowAbsoluteLinks(t *testing.T) {
	const passwd = "app:x:1000:1000::/app:/bin/sh\n"
	root := t.TempDir()
	err := errors.Join(
		os.WriteFile(filepath.Join(root, "stored-passwd"), []byte(passwd), 0o644),
		os.Mkdir(filepath.Join(root, "etc"), 0o755),
		os.Symlink("/stored-passwd", filepath.Join(root, "etc/passwd")),
	)
	if err != nil {
		t.Fatal(err)
	}

	if u, err := readUserFiles(root); err != nil || string(u.passwd) != passwd {
		t.Errorf("passwd %q, %v; want %q", u.passwd, err, passwd)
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

// passwdRoots gives each container a root file system in which root's home is named after the container's ID.
type passwdRoots struct {
	Files
	dir string
}

func (r passwdRoots) ReadRootFS(_ context.Context, id string, fn func(root string) error) error {
	if err := os.MkdirAll(filepath.Join(r.dir, "etc"), 0o755); err != nil {
		return err
	}
	if err := os.WriteFile(filepath.Join(r.dir, "etc/passwd"), []byte("root:x:0:0::/"+id+":/bin/sh\n"), 0o644); err != nil {
		return err
	}
	return fn(r.dir)
}

func TestChangedPasswdStaysInItsContainer(t *testing.T) {
	cache := userCache{roots: passwdRoots{dir: t.TempDir()}}
	for _, start := range []struct {
		name       string
		id         string
		isPristine bool
		home       string
	}{
		{"a restart is the daemon's first start", "changed", false, "/changed"},
		{"a new container does not get the changed file", "new", true, "/new"},
		{"another new container is not mounted", "other", true, "/new"},
		{"a restart does not get the cached file", "changed", false, "/changed"},
	} {
		spec := &container.Spec{ID: start.id, ImageID: "image", Config: &mobycontainer.Config{}, HostConfig: &mobycontainer.HostConfig{}}
		if _, home, err := cache.lookup(t.Context(), spec, start.isPristine); err != nil || home != start.home {
			t.Errorf("%s: home %q, %v; want %q", start.name, home, err, start.home)
		}
	}
}
