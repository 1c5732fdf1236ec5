package sysinfo

import (
	"os"
	"path/filepath"
	"testing"
)

func TestDataUsageDividesTheCopiesByVolume(t *testing.T) {
	const size = 1 << 20
	root := t.TempDir()
	for _, dir := range []string{"copies/hog@1", "copies/hog@2", "copies/shop@3"} {
		if err := os.MkdirAll(filepath.Join(root, dir), 0o700); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(filepath.Join(root, dir, "blocks"), make([]byte, size), 0o600); err != nil {
			t.Fatal(err)
		}
	}

	sys := &System{cfg: Config{Root: root}}
	sizes := sys.DataUsage(t.Context())[0].Volumes
	if len(sizes) != 2 || sizes["hog"]/size != 2 || sizes["shop"]/size != 1 {
		t.Errorf("got %v", sizes)
	}
}
