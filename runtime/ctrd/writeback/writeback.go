// Package writeback has the disk write a directory's large files while they are still being made.
//
// The kernel would keep them in memory until the sync that follows, so the processor and the disk would take turns. This only
// shortens that sync, and does not replace it.
package writeback

import (
	"context"
	"fmt"
	"io/fs"
	"os"
	"time"

	"golang.org/x/sys/unix"

	"github.com/minictl/minictl/runtime/wait"
)

const (
	// minSize is the size in bytes from which a file is worth a request of its own.
	minSize = 512 << 10
	// maxEntries is the size of a tree that is not worth searching again.
	maxEntries = 2000
	// The pause between two searches is minPause and a share of the time so far, so that long work has few of them.
	minPause   = 20 * time.Millisecond
	pauseShare = 10
)

// Start works on dir until ctx ends or stop is called.
func Start(ctx context.Context, dir string) (stop func()) {
	ctx, stop = context.WithCancel(ctx)
	go run(ctx, dir, startWriting)
	return stop
}

func run(ctx context.Context, dir string, write func(*os.File)) {
	for begun := time.Now(); wait.Sleep(ctx, minPause+time.Since(begun)/pauseShare); {
		s := search{write: write}
		if root, err := os.OpenRoot(dir); err == nil {
			s.visitDir(root)
		}
		if s.entries > maxEntries {
			return
		}
	}
}

// search is one pass over a tree. The tree changes meanwhile, so it skips whatever fails.
type search struct {
	write   func(*os.File)
	entries int
}

// visitDir closes dir.
func (s *search) visitDir(dir *os.Root) {
	defer dir.Close()
	list, err := dir.Open(".")
	if err != nil {
		return
	}
	defer list.Close()

	entries, _ := list.ReadDir(maxEntries + 1)
	s.entries += len(entries)
	for _, entry := range entries {
		if s.entries > maxEntries {
			return
		}
		if info, err := entry.Info(); err == nil && isLarge(info) {
			s.visitFile(dir, entry.Name())
		}
		if !entry.IsDir() {
			continue
		}
		if sub, err := dir.OpenRoot(entry.Name()); err == nil {
			s.visitDir(sub)
		}
	}
}

// visitFile opens only a regular file. A layer may have put a device in its place since it was listed.
func (s *search) visitFile(dir *os.Root, name string) {
	handle, err := dir.OpenFile(name, unix.O_PATH, 0)
	if err != nil {
		return
	}
	defer handle.Close()
	if info, err := handle.Stat(); err != nil || !isLarge(info) {
		return
	}

	if file, err := os.Open(fmt.Sprint("/proc/self/fd/", handle.Fd())); err == nil {
		s.write(file)
		_ = file.Close()
	}
}

func isLarge(info fs.FileInfo) bool { return info.Mode().IsRegular() && info.Size() >= minSize }

// startWriting does not wait for the disk, and so leaves its errors for the sync to report.
func startWriting(file *os.File) {
	_ = unix.SyncFileRange(int(file.Fd()), 0, 0, unix.SYNC_FILE_RANGE_WRITE)
}
