// Package diskspace keeps a reserve of free space on a file system, because a full disk would break everything else on the
// host. A small archive can unpack to terabytes and its headers cannot be trusted, so the free space is polled during
// the work.
package diskspace

import (
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/docker/go-units"
	"golang.org/x/sys/unix"
)

// The reserve is a share of the file system's bytes and inodes, capped at maxBytes and maxFiles.
const (
	share    = 50 // one 50th
	maxBytes = 256 << 20
	maxFiles = 10_000
)

// The poll interval shrinks with the free space. It is the time that a writer of maxRate bytes per second needs to use
// half of what is left above the reserve.
const (
	maxInterval = 20 * time.Millisecond
	minInterval = time.Millisecond
	maxRate     = 2 << 30
)

// ErrFull means that only the reserve is left.
var ErrFull = errors.New("no space left on device")

// errFull returns ErrFull with the figures, and the command that helps on a line of its own.
func errFull(format string, a ...any) error {
	return fmt.Errorf("%w: %s. To remove unused data on that host:\n    minictl system prune", ErrFull, fmt.Sprintf(format, a...))
}

// FileSystem returns the current usage of a file system.
type FileSystem func() (unix.Statfs_t, error)

// At returns the file system of a path.
func At(path string) FileSystem {
	return func() (st unix.Statfs_t, err error) { return st, unix.Statfs(path, &st) }
}

// Of returns the file system of an open file.
func Of(fd int) FileSystem {
	return func() (st unix.Statfs_t, err error) { return st, unix.Fstatfs(fd, &st) }
}

// Keep runs fn, and cancels its context when the free space reaches the reserve. It then returns an error that wraps
// ErrFull; fn must remove its partial output. If statfs fails, there is no limit.
func Keep(ctx context.Context, fs FileSystem, fn func(context.Context) error) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)

	ended, watched := make(chan struct{}), make(chan struct{})
	go func() {
		defer close(watched)
		watch(fs, cancel, ended)
	}()

	err := fn(ctx)
	close(ended)
	<-watched
	if cause := context.Cause(ctx); err != nil && errors.Is(cause, ErrFull) {
		return cause
	}
	return err
}

// Grow returns ErrFull if an existing file must not grow, because only the reserve is left.
func Grow(fs FileSystem) error {
	st, err := fs()
	if err != nil {
		return nil
	}
	st.Files = 0 // growing takes no inode
	return check(st, 0)
}

// Copy is io.Copy guarded by Keep.
func Copy(ctx context.Context, fs FileSystem, to io.Writer, from io.Reader) (n int64, err error) {
	err = Keep(ctx, fs, func(ctx context.Context) error {
		n, err = io.Copy(to, contextReader{ctx, from})
		return err
	})
	return n, err
}

// contextReader fails once its context is done.
type contextReader struct {
	ctx context.Context
	io.Reader
}

// Read implements io.Reader.
func (u contextReader) Read(b []byte) (int, error) {
	if err := u.ctx.Err(); err != nil {
		return 0, err
	}
	return u.Reader.Read(b)
}

// watch polls until ended is closed or the space runs out. It assumes that each interval consumes as much as the
// previous one.
func watch(fs FileSystem, full context.CancelCauseFunc, ended <-chan struct{}) {
	next := time.NewTimer(0)
	defer next.Stop()

	var before uint64 // free bytes at the previous poll
	for {
		select {
		case <-ended:
			return
		case <-next.C:
		}

		wait := maxInterval
		if st, err := fs(); err == nil {
			free, keep := space(st)
			// The second argument is the space used since the previous poll, or 0 if space was freed.
			if err := check(st, max(before, free)-free); err != nil {
				full(err)
				return
			}
			before = free
			half := min(free-keep, maxRate) / 2 // capped, so that the product below cannot overflow
			wait = min(maxInterval, max(minInterval, time.Duration(half*uint64(time.Second)/maxRate)))
		}
		next.Reset(wait)
	}
}

// space returns the free bytes and the reserve. In-memory file systems have no reserve, since filling one affects
// nothing else.
func space(st unix.Statfs_t) (free, keep uint64) {
	size := uint64(st.Bsize) //nolint:gosec // the kernel's own block size
	if st.Type == unix.TMPFS_MAGIC || st.Type == unix.RAMFS_MAGIC {
		return st.Bavail * size, 0
	}
	return st.Bavail * size, min(st.Blocks*size/share, maxBytes)
}

// check returns ErrFull if writing more bytes would touch the reserve. A file system without an inode limit reports 0
// files, and so has no inode reserve.
func check(st unix.Statfs_t, more uint64) error {
	free, keep := space(st)
	if keep == 0 {
		return nil
	}
	if free < keep+more {
		return errFull("the last %s are reserved for the system", units.BytesSize(float64(keep)))
	}
	if keep := min(st.Files/share, maxFiles); st.Ffree < keep {
		return errFull("the last %d inodes are reserved for the system", keep)
	}
	return nil
}
