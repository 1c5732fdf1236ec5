package dnsd

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"testing"
)

// TestWatchHost changes the host's files as their owners do: replaced by a rename, reached by a link, in a directory that is
// made later.
func TestWatchHost(t *testing.T) {
	dir := t.TempDir()
	conf, real, later := filepath.Join(dir, "resolv.conf"), filepath.Join(dir, "run", "stub.conf"), filepath.Join(dir, "resolve", "resolv.conf")
	write := func(path, text string) {
		t.Helper()
		err := errors.Join(os.MkdirAll(filepath.Dir(path), 0o755), os.WriteFile(path+".new", []byte(text), 0o644), os.Rename(path+".new", path))
		if err != nil {
			t.Fatal(err)
		}
	}
	write(real, "0")
	if err := os.Symlink("run/stub.conf", conf); err != nil {
		t.Fatal(err)
	}

	ctx, stop := context.WithCancel(t.Context())
	seen, ended := make(chan string, 100), make(chan error)
	changed := func() {
		a, _ := os.ReadFile(conf)
		b, _ := os.ReadFile(later)
		seen <- string(a) + " " + string(b)
	}
	go func() { ended <- watchFiles(ctx, changed, conf, later) }()

	for _, step := range []struct{ path, text, want string }{
		{real, "1", "1 "}, {later, "2", "1 2"}, {later, "3", "1 3"}, {conf, "4", "4 3"}, {conf, "5", "5 3"}, // conf is no link any more
	} {
		write(step.path, step.text)
		for got := ""; got != step.want; {
			got = <-seen
		}
	}

	stop()
	if err := <-ended; !errors.Is(err, context.Canceled) {
		t.Error(err)
	}
}
