package build

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

// TestMain keeps the tests out of the user's cache: a relative path turns the cache off.
func TestMain(m *testing.M) {
	os.Setenv("XDG_CACHE_HOME", "none")
	m.Run()
}

// largeSources lists a new folder whose file "large" is worth a cache, and gives the test an empty cache.
func largeSources(t *testing.T) (dir string, s sources) {
	t.Helper()
	t.Setenv("XDG_CACHE_HOME", t.TempDir())
	dir = folderOf(t, map[string]string{"Dockerfile": "FROM scratch\nCOPY large /", "large": strings.Repeat("1", bytesWorthSaving)})
	s, err := newOptions().sources(t.Context(), dir, "")
	if err != nil {
		t.Fatal(err)
	}
	return dir, s
}

func TestLaterCommandsReadOnlyChangedFiles(t *testing.T) {
	dir, s := largeSources(t)
	if err := new(Job).read(t.Context(), s); err != nil {
		t.Fatal(err)
	}
	was := s.digest(localView)

	if err := os.RemoveAll(dir); err != nil {
		t.Fatal(err)
	}
	if err := new(Job).read(t.Context(), s); err != nil || s.digest(localView) != was {
		t.Errorf("a file with the same fingerprint was read again: %v", err)
	}
	s.files[0].Fingerprint++
	if err := new(Job).read(t.Context(), s); err == nil {
		t.Error("a file with another fingerprint was not read")
	}
}

func TestDamagedAndOldContentsAreReplaced(t *testing.T) {
	_, s := largeSources(t)
	path, _ := contentsPath(s.folders)
	old := filepath.Join(filepath.Dir(path), "old")
	for _, name := range []string{path, old} {
		if err := os.WriteFile(name, []byte("nonsense"), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	if err := os.Chtimes(old, time.Time{}, time.Unix(1, 0)); err != nil {
		t.Fatal(err)
	}

	if err := new(Job).read(t.Context(), s); err != nil {
		t.Fatal(err)
	}
	if known := loadContents(s.folders); len(known) != 1 {
		t.Errorf("the cache has %d files, want 1", len(known))
	}
	if _, err := os.Stat(old); err == nil {
		t.Error("the old file is still there")
	}
}
