package restic

import (
	"archive/tar"
	"bytes"
	"os"
	"path"
	"path/filepath"
	"testing"

	"github.com/minictl/minictl/testing/tier"
)

func TestSeveralFilesAreFoundAsTheManualSays(t *testing.T) {
	tier.CI(t)
	c, ctx, dir := newClient(t), t.Context(), t.TempDir()
	wantErr(t, c.Init(ctx), nil)
	files := []string{"volume-a.tar", "volume-b.tar"}
	for _, file := range files {
		wantErr(t, os.WriteFile(filepath.Join(dir, file), []byte("data of "+file), 0o600), nil)
	}
	saved, err := c.SaveFiles(ctx, "host", dir, files, []string{"x"})
	wantErr(t, err, nil)

	var out bytes.Buffer
	args := []string{"dump", "--no-lock", "--path", "/volume-b.tar", "latest", "/volume-b.tar"}
	wantErr(t, c.run(ctx, command{args: args, stdout: &out, timeout: openTimeout}), nil)
	if got := out.String(); got != "data of volume-b.tar" {
		t.Errorf("got %q", got)
	}

	out.Reset()
	wantErr(t, c.DumpAll(ctx, saved.SnapshotID, &out), nil)
	entries := tar.NewReader(&out)
	for _, file := range files {
		if header, err := entries.Next(); err != nil || path.Base(header.Name) != file {
			t.Fatalf("got %v, %v, want %s", header, err, file)
		}
	}
}
