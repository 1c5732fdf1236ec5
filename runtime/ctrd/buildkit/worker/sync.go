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
// Each build therefore creates two empty marker files. onDisk is on the cache's disk, and is removed once the writes
// are synced. inMemory is in a directory that a reboot empties. If both exist, the host has stayed up, and the kernel
// still has the writes. If only onDisk exists, they may be lost.
type unsynced struct {
	onDisk, inMemory string

	mu     sync.Mutex
	builds int // number of running builds
	begun  int // number of all builds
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

// intercept is a gRPC interceptor that calls begin before each build, and end after it.
func (u *unsynced) intercept(ctx context.Context, req any, info *grpc.UnaryServerInfo, next grpc.UnaryHandler) (any, error) {
	if info.FullMethod != controlapi.Control_Solve_FullMethodName {
		return next(ctx, req)
	}

	// The image has been synced when it was stored, so the client need not wait for the cache. begin counts the build even if it fails.
	defer func() { go u.end() }()
	if err := u.begin(); err != nil {
		return nil, fmt.Errorf("write to the build cache: %w", err)
	}
	return next(ctx, req)
}

// begin counts a build and creates both marker files. It syncs onDisk before the build can write anything.
func (u *unsynced) begin() error {
	u.mu.Lock()
	defer u.mu.Unlock()

	u.builds++
	u.begun++
	return errors.Join(os.WriteFile(u.inMemory, nil, 0o600), os.WriteFile(u.onDisk, nil, 0o600), u.flush(unix.Fsync))
}

// end syncs the cache and removes the file onDisk after the last running build. If that fails, the file stays, and at
// worst the cache is discarded after a reboot.
func (u *unsynced) end() {
	u.mu.Lock()
	u.builds--
	isLast, begun := u.builds == 0, u.begun
	u.mu.Unlock()
	if !isLast || u.flush(unix.Syncfs) != nil {
		return
	}

	// A build that has begun meanwhile will sync again.
	u.mu.Lock()
	defer u.mu.Unlock()
	if u.begun == begun && os.Remove(u.onDisk) == nil {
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
