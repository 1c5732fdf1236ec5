package daemon

import (
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/minictl/minictl/cmd/internal/host/config"
)

// TestPurge removes both folders, also when an earlier --cleanup has left only one; not while a daemon has them.
func TestPurge(t *testing.T) {
	dir := t.TempDir()
	cfg := config.Config{DataRoot: filepath.Join(dir, "data"), ExecRoot: filepath.Join(dir, "run")}
	purge := cleaning{purge: true}
	run := func() error { return purge.run(t.Context(), cfg, slog.New(slog.DiscardHandler), io.Discard) }

	lock, err := acquire(cfg)
	if err != nil {
		t.Fatal(err)
	}
	if err := run(); err == nil || !strings.HasSuffix(err.Error(), "owns "+cfg.DataRoot+": stop it first") {
		t.Error("beside a daemon:", err)
	}
	if err := lock.release(); err != nil {
		t.Fatal(err)
	}

	if err := os.RemoveAll(cfg.ExecRoot); err != nil {
		t.Fatal(err)
	}
	if err := run(); err != nil {
		t.Fatal(err)
	}
	if left, err := os.ReadDir(dir); err != nil || len(left) > 0 {
		t.Errorf("left behind: %v, %v", left, err)
	}
}
