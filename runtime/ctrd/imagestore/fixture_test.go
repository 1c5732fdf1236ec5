package imagestore_test

import (
	"log/slog"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/minictl/minictl/runtime/ctrd"
	"github.com/minictl/minictl/runtime/ctrd/imagestore"
	"github.com/minictl/minictl/testing/need"
)

// host is the directory of one daemon, which outlives restarts.
type host string

func newHost(t testing.TB) host {
	t.Helper()
	need.Root(t)

	dir, err := os.MkdirTemp("", "mc") // short: the sockets are below it
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := os.RemoveAll(dir); err != nil {
			t.Errorf("directories stay busy: %v", err)
		}
	})
	return host(dir)
}

// fixture is a Store on an embedded containerd.
type fixture struct {
	*imagestore.Store
	*imagestore.Transfers
	runtime *ctrd.Runtime
	root    string
}

func (h host) start(t testing.TB) *fixture {
	t.Helper()
	root := filepath.Join(string(h), "root")
	rt, err := ctrd.Start(t.Context(), ctrd.Config{
		Root:      root,
		State:     filepath.Join(string(h), "state"),
		SocketDir: filepath.Join(string(h), "s"),
		Shim:      func(string) (string, error) { return "/bin/false", nil }, // these tests run no containers
		Log:       slog.New(slog.NewTextHandler(t.Output(), &slog.HandlerOptions{Level: slog.LevelWarn})),
	})
	if err != nil {
		t.Fatalf("start: %v", err)
	}
	t.Cleanup(func() { rt.Close() })
	return &fixture{rt.ImageStore(), rt.ImageTransfers(), rt, root}
}

// eventually polls a condition.
func eventually(t testing.TB, what string, ok func() bool) {
	t.Helper()
	tick := time.NewTicker(5 * time.Millisecond)
	defer tick.Stop()
	end := time.After(time.Minute)
	for !ok() {
		select {
		case <-tick.C:
		case <-end:
			t.Fatalf("not within a minute: %s", what)
		}
	}
}
