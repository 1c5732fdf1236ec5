package usercache

import (
	"os"
	"testing"
)

func TestOnlyAPrivateCacheIsUsed(t *testing.T) {
	cache := t.TempDir()
	t.Setenv("XDG_CACHE_HOME", cache)
	if path, ok := Dir("a"); !ok || path != cache+"/minictl/a" {
		t.Fatalf("got %q, %v", path, ok)
	}

	if err := os.Chmod(cache+"/minictl", 0o777); err != nil {
		t.Fatal(err)
	}
	if _, ok := Dir("a"); ok {
		t.Error("used a cache that others can write to")
	}
}
