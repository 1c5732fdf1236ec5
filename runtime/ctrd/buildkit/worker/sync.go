package worker

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"sync"

	controlapi "github.com/moby/buildkit/api/services/control"
	"golang.org/x/sys/unix"
	"google.golang.org/grpc"
)

// unsynced tells whether the cache may have lost writes. BuildKit syncs its records but not the files that they describe, and
// would build images from the empty files that a power cut leaves.
//
// From the start of a build until its writes are on disk there are two marks: one on that disk, and one that a reboot removes.
type unsynced struct {
	onDisk, inMemory string

	mu     sync.Mutex
	builds int
}

func newUnsynced(cfg Config) *unsynced {
	return &unsynced{onDisk: filepath.Join(cfg.Databases(), "unsynced"), inMemory: filepath.Join(cfg.State, "unsynced")}
}

// lost reports whether the host went down between a build's start and the next sync.
func (u *unsynced) lost() bool {
	_, onDisk := os.Stat(u.onDisk)
	_, inMemory := os.Stat(u.inMemory)
	return onDisk == nil && inMemory != nil
}

// intercept keeps the marks around each build.
func (u *unsynced) intercept(ctx context.Context, req any, info *grpc.UnaryServerInfo, next grpc.UnaryHandler) (any, error) {
	if info.FullMethod != controlapi.Control_Solve_FullMethodName {
		return next(ctx, req)
	}

	defer u.end()
	if err := u.begin(); err != nil {
		return nil, fmt.Errorf("write to the build cache: %w", err)
	}
	return next(ctx, req)
}

func (u *unsynced) begin() error {
	u.mu.Lock()
	defer u.mu.Unlock()

	u.builds++
	return errors.Join(os.WriteFile(u.inMemory, nil, 0o600), os.WriteFile(u.onDisk, nil, 0o600), u.flush(unix.Fsync))
}

// end syncs the cache and removes the mark on disk after the last running build. If that fails, the mark stays, and at
// worst the cache is discarded after a reboot.
func (u *unsynced) end() {
	u.mu.Lock()
	defer u.mu.Unlock()

	u.builds--
	if u.builds == 0 && u.flush(unix.Syncfs) == nil && os.Remove(u.onDisk) == nil {
		_ = u.flush(unix.Fsync)
	}
}

// flush calls fsync or syncfs on the cache's directory.
func (u *unsynced) flush(call func(fd int) error) error {
	dir, err := os.Open(filepath.Dir(u.onDisk))
	if err != nil {
		return err
	}
	defer dir.Close()
	return call(int(dir.Fd()))
}
