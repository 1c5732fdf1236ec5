package nl_test

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/containerd/errdefs"

	"github.com/minictl/minictl/netdriver/nl"
)

// A driver that searches all sandboxes meets those that other containers are just creating or removing.
func TestUnmountedNamespaceIsNotFound(t *testing.T) {
	path := filepath.Join(t.TempDir(), "sandbox")
	if err := os.WriteFile(path, nil, 0o444); err != nil {
		t.Fatal(err)
	}

	if _, err := nl.At(path); !errdefs.IsNotFound(err) {
		t.Errorf("At: %v", err)
	}
	if err := nl.Enter(path, func() error { return nil }); !errdefs.IsNotFound(err) {
		t.Errorf("Enter: %v", err)
	}
}
