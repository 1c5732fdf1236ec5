package survey

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"golang.org/x/sys/unix"
)

func TestForeignNameserver(t *testing.T) {
	file := func(text string) func(string) error {
		return func(path string) error { return os.WriteFile(path, []byte(text), 0o600) }
	}
	foreign, outside := file("search lan\nnameserver 192.0.2.53\nnameserver 127.0.0.11\n"), filepath.Join(t.TempDir(), "outside")

	for name, c := range map[string]struct {
		create func(path string) error
		found  bool
	}{
		"another server first":   {foreign, true},
		"ours first":             {file("# nameserver 192.0.2.53\nnameserver 127.0.0.11\nnameserver 192.0.2.53\n"), false},
		"no file":                {func(string) error { return nil }, false},
		"a FIFO":                 {func(path string) error { return unix.Mkfifo(path, 0o600) }, false},
		"a link out of the root": {func(path string) error { return errors.Join(foreign(outside), os.Symlink(outside, path)) }, false},
	} {
		root := t.TempDir()
		if err := errors.Join(os.Mkdir(root+"/etc", 0o700), c.create(root+"/etc/resolv.conf")); err != nil {
			t.Fatal(err)
		}
		if got := foreignNameserver(root); got.IsValid() != c.found {
			t.Errorf("%s: %v", name, got)
		}
	}
}
