package writeback

import (
	"context"
	"errors"
	"fmt"
	"os"
	"testing"
	"testing/synctest"
	"time"
)

func TestOnlyLargeFilesOfSmallTreesAreWritten(t *testing.T) {
	dir, outside := t.TempDir(), t.TempDir()
	large := make([]byte, minSize)
	err := errors.Join(os.Mkdir(dir+"/a", 0o700), os.WriteFile(dir+"/a/large", large, 0o600), os.WriteFile(dir+"/small", large[1:], 0o600),
		os.WriteFile(outside+"/f", append(large, 0), 0o600), os.Symlink(outside, dir+"/dir"), os.Symlink(outside+"/f", dir+"/link"))
	if err != nil {
		t.Fatal(err)
	}

	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
		defer cancel()
		writes := 0
		run(ctx, dir, func(file *os.File) {
			if info, err := file.Stat(); err != nil || info.Size() != minSize {
				t.Errorf("wrote %v: %v", info, err)
			}
			writes++
		})
		if writes < 10 || writes > 200 {
			t.Errorf("%d writes in an hour", writes)
		}

		for i := range maxEntries {
			if err := os.Link(dir+"/small", fmt.Sprint(dir, "/", i)); err != nil {
				t.Fatal(err)
			}
		}
		ctx, cancel = context.WithTimeout(t.Context(), time.Hour)
		defer cancel()
		if run(ctx, dir, func(*os.File) {}); ctx.Err() != nil {
			t.Error("a large tree was searched to the end")
		}
	})
}
