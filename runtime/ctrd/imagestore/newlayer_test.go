package imagestore_test

import (
	"archive/tar"
	"bytes"
	"context"
	"errors"
	"io"
	"os"
	"path/filepath"
	"runtime"
	"testing"

	"github.com/opencontainers/go-digest"

	"github.com/minictl/minictl/runtime/ctrd/imagestore"
)

// writeLargeFile writes an archive of one file that is larger than all buffers.
func writeLargeFile(w io.Writer, name string) error {
	content := make([]byte, 4<<20)
	archive := tar.NewWriter(w)
	if err := archive.WriteHeader(&tar.Header{Name: name, Size: int64(len(content)), Mode: 0o644}); err != nil {
		return err
	}
	_, err := archive.Write(content)
	return errors.Join(err, archive.Close())
}

func (r *fixture) unpackedCopies(name string) []string {
	paths, _ := filepath.Glob(filepath.Join(r.root, "*", "snapshots", "*", "fs", name))
	return paths
}

func TestNewLayerIsUnpackedWhileItIsWritten(t *testing.T) {
	r, ctx := newHost(t).start(t), t.Context()
	if _, err := r.Load(ctx, saved(t, tiny(t, runtime.GOARCH, []string{"app"}, "base")), "", new(lines)); err != nil {
		t.Fatal(err)
	}

	var early []string
	_, err := r.CommitLayer(ctx, "app", imagestore.CommitOptions{Name: "new"}, func(_ context.Context, w io.Writer) error {
		err := writeLargeFile(w, "large")
		early = r.unpackedCopies("large")
		return err
	})
	if late := r.unpackedCopies("large"); err != nil || len(early) != 1 || len(late) != 1 || early[0] != late[0] {
		t.Fatalf("unpacked at first as %q, and at last as %q: %v", early, late, err)
	}

	// Another host must get the same layer from the blob.
	var archive bytes.Buffer
	if err := r.Save(ctx, []string{"new"}, &archive); err != nil {
		t.Fatal(err)
	}
	other := newHost(t).start(t)
	if _, err := other.Load(ctx, &archive, "", new(lines)); err != nil || len(other.unpackedCopies("large")) != 1 {
		t.Errorf("load: %v", err)
	}

	_, err = r.CommitLayer(ctx, "app", imagestore.CommitOptions{Name: "failed"}, func(_ context.Context, w io.Writer) error {
		return errors.Join(writeLargeFile(w, "half"), os.ErrDeadlineExceeded)
	})
	if _, missing := r.Image(ctx, "failed"); !errors.Is(err, os.ErrDeadlineExceeded) || missing == nil {
		t.Errorf("a failed layer: %v, %v", err, missing)
	}
}

func TestNewLayerOnAMissingOneIsLeftForLater(t *testing.T) {
	r := newHost(t).start(t)
	var archive bytes.Buffer
	if err := writeLargeFile(&archive, "large"); err != nil {
		t.Fatal(err)
	}

	release, err := r.UnpackNew(t.Context(), []digest.Digest{digest.FromString("missing")}, &archive)
	if err != nil {
		t.Fatal(err)
	}
	defer release()
	if copies := r.unpackedCopies("large"); archive.Len() > 0 || len(copies) > 0 {
		t.Errorf("%d bytes are unread, and %q are unpacked", archive.Len(), copies)
	}
}
