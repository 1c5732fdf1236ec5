package fstimeout

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/containerd/errdefs"
)

func TestAHungPathHoldsOneCall(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var g Guard
		dir, thaw, calls := t.TempDir(), make(chan struct{}), 0
		stuck := func() error { calls++; <-thaw; return nil }

		began := time.Now()
		for range 100 {
			if err := g.Do(dir+"/a", stuck); !Is(err) || !errdefs.IsUnavailable(err) {
				t.Fatal(err)
			}
		}
		if took := time.Since(began); took != Limit || !slices.Equal(g.Hung(), []string{dir + "/a"}) {
			t.Errorf("took %s; hung: %q", took, g.Hung())
		}
		if err := g.Do(dir+"/b", func() error { return os.ErrExist }); !errors.Is(err, os.ErrExist) {
			t.Errorf("another path: %v", err)
		}

		close(thaw)
		synctest.Wait()
		if calls != 1 || g.Hung() != nil || g.Do(dir+"/a", stuck) != nil {
			t.Errorf("once it answers: %d calls; hung: %q", calls, g.Hung())
		}
	})
}

func TestLongWorkDoesNotHang(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		err := new(Guard).Run("/a", Limit, func(alive func()) error {
			for range 10 {
				time.Sleep(Limit - time.Second) //nolint:forbidigo // virtual time
				alive()
			}
			return nil
		})
		if err != nil {
			t.Error(err)
		}
	})
}

func TestLongWorkThatGoesOnIsHungNoMore(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var g Guard
		step := make(chan struct{})
		defer close(step)

		err := g.Run("/a", Limit, func(alive func()) error {
			for range step {
				alive()
			}
			return nil
		})
		step <- struct{}{}
		if synctest.Wait(); !Is(err) || g.Hung() != nil {
			t.Errorf("%v; hung: %q", err, g.Hung())
		}
	})
}

func TestDeviceOf(t *testing.T) {
	dir, err := filepath.EvalSymlinks(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	for link, to := range map[string]string{"abs": dir + "/nas/x", "rel": "sub/../nas", "chain": "rel", "loop": "loop"} {
		if err := os.Symlink(to, filepath.Join(dir, link)); err != nil {
			t.Fatal(err)
		}
	}

	served := map[string]string{dir + "/nas": "0:1", dir + "/nas/inner": "0:2"}
	for path, want := range map[string]string{
		"": "", "nas": "0:1", "nas/": "0:1", "nas2": "", "nas/a/b": "0:1", "nas/inner/a": "0:2",
		"abs/y": "0:1", "rel": "0:1", "chain/inner": "0:2", "loop/a": "",
	} {
		if got := deviceOf(served, dir+"/"+path); got != want {
			t.Errorf("%q: %q, want %q", path, got, want)
		}
	}
}
