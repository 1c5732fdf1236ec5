package imagestore

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/containerd/containerd/v2/core/content"
	"github.com/containerd/errdefs"
	"github.com/opencontainers/go-digest"
	ocispec "github.com/opencontainers/image-spec/specs-go/v1"
)

func TestSmallBlobIsVerifiedAndTakesOneFile(t *testing.T) {
	root, ctx := t.TempDir(), t.Context()
	store, err := OpenBlobFiles(root)
	if err != nil {
		t.Fatal(err)
	}

	const text = "a blob"
	for _, algorithm := range []digest.Algorithm{digest.SHA256, digest.SHA512} {
		d := ocispec.Descriptor{Digest: algorithm.FromString(text), Size: int64(len(text))}
		for _, wrong := range []string{"a blot", "a blob!", "a"} {
			err := content.WriteBlob(ctx, store, wrong, strings.NewReader(wrong), d)
			if _, missing := store.Info(ctx, d.Digest); err == nil || !errdefs.IsNotFound(missing) {
				t.Errorf("%q was taken for %q: %v, %v", wrong, text, err, missing)
			}
		}

		for range 2 {
			if err := content.WriteBlob(ctx, store, "right", strings.NewReader(text), d); err != nil {
				t.Fatal(err)
			}
		}
		if got, err := content.ReadBlob(ctx, store, d); err != nil || string(got) != text {
			t.Errorf("read %q: %v", got, err)
		}
	}

	if _, err := os.Stat(filepath.Join(root, "ingest")); (err == nil) != hasVerity(root) {
		t.Errorf("the directory of resumable downloads: %v", err)
	}
}

func TestHalfWrittenSmallBlobIsRemoved(t *testing.T) {
	root := t.TempDir()
	leftover := filepath.Join(root, "blobs", "sha256", ".0123-456")
	if err := os.MkdirAll(filepath.Dir(leftover), 0o755); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(leftover, nil, 0o600); err != nil {
		t.Fatal(err)
	}

	if _, err := OpenBlobFiles(root); err != nil {
		t.Fatal(err)
	}
	if _, err := os.Stat(leftover); err == nil {
		t.Error("it is still there")
	}
}
