package images

import (
	"errors"
	"os"
	"path/filepath"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/minictl/minictl/runtime/diskspace"
	"github.com/minictl/minictl/runtime/image"
	"github.com/minictl/minictl/testing/disk"
)

// endless yields one page per tick, because data written between two polls of the disk comes out of the reserve.
type endless struct {
	tick  <-chan time.Time
	given int
}

func (e *endless) Read(b []byte) (int, error) {
	<-e.tick
	n := min(len(b), 4096)
	clear(b[:n])
	e.given += n
	return n, nil
}

// An oversized build context does not use up the disk's reserve, and is freed afterwards.
func TestBuildOfTooMuch(t *testing.T) {
	images := New(Config{Dir: t.TempDir()})
	disk.Failing(t, images.cfg.Dir, "256m")
	free := func() uint64 {
		var st unix.Statfs_t
		if err := unix.Statfs(images.cfg.Dir, &st); err != nil {
			t.Fatal(err)
		}
		return st.Bavail * uint64(st.Bsize)
	}

	const left = 6 << 20 // 1 MiB more than has to stay
	f, err := os.Create(filepath.Join(images.cfg.Dir, "much"))
	if err != nil {
		t.Fatal(err)
	}

	if err := errors.Join(unix.Fallocate(int(f.Fd()), 0, 0, int64(free()-left)), f.Close()); err != nil {
		t.Fatal(err)
	}

	before := free()
	tick := time.NewTicker(time.Millisecond)
	defer tick.Stop()

	sent := &endless{tick: tick.C}
	if _, err := images.ImageBuild(t.Context(), image.Build{}, sent, nil); !errors.Is(err, diskspace.ErrFull) {
		t.Errorf("build: %v", err)
	}
	if sent.given > left/2 {
		t.Errorf("%d bytes were taken where %d were free", sent.given, left)
	}

	if after := free(); after < before {
		t.Errorf("%d bytes are free, %d were before", after, before)
	}
}
