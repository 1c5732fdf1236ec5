package cluster

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/minictl/minictl/runtime/wait"

	"github.com/containerd/errdefs"
)

// opTimeout bounds an operation that depends on other hosts.
const opTimeout = 20 * time.Second

// callTimeout bounds a background call to a member.
const callTimeout = 2 * time.Second

// operations serializes whatever replaces this host's identity, replica or session, and owns the background goroutines.
type operations struct {
	// turn is the operation lock. It is a channel because it is held across network calls, and testing/synctest does not
	// advance time while a goroutine waits for a sync.Mutex.
	turn chan struct{}

	ctx    context.Context // for background goroutines
	cancel context.CancelFunc
	// closing ends before ctx. Close waits for the operation in progress, which must stop waiting for other hosts.
	closing   context.Context
	interrupt context.CancelFunc

	mu     sync.Mutex
	closed bool // written with both turn and mu held
	wg     sync.WaitGroup
}

func newOperations() *operations {
	ops := &operations{turn: make(chan struct{}, 1)}
	ops.ctx, ops.cancel = context.WithCancel(context.Background())
	ops.closing, ops.interrupt = context.WithCancel(ops.ctx)
	return ops
}

func (ops *operations) lock()   { ops.turn <- struct{}{} }
func (ops *operations) unlock() { <-ops.turn }

func (ops *operations) tryLock() bool {
	select {
	case ops.turn <- struct{}{}:
		return true
	default:
		return false
	}
}

// begin starts an operation that a user has asked for. On success the caller must unlock.
func (ops *operations) begin(what string) error {
	ops.lock()
	if ops.closed {
		ops.unlock()
		return fmt.Errorf("%s cluster: it is closed: %w", what, errdefs.ErrFailedPrecondition)
	}
	return nil
}

// withTimeout returns a context that ends after limit or when Close is called.
func (ops *operations) withTimeout(ctx context.Context, limit time.Duration) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithTimeout(ctx, limit)
	stop := context.AfterFunc(ops.closing, cancel)
	return ctx, func() { stop(); cancel() }
}

// spawn runs f in a goroutine that Close waits for, unless Close has begun.
func (ops *operations) spawn(f func(context.Context)) {
	ops.mu.Lock()
	defer ops.mu.Unlock()
	if !ops.closed {
		ops.wg.Go(func() { f(ops.ctx) })
	}
}

// beginClose interrupts the operation in progress and starts the last one. It returns false if that has already run.
func (ops *operations) beginClose() bool {
	ops.interrupt()
	if ops.begin("close") != nil {
		return false
	}

	ops.mu.Lock()
	defer ops.mu.Unlock()
	ops.closed = true
	return true
}

// endClose waits for the goroutines. Those that wait for the lock need it to notice the shutdown.
func (ops *operations) endClose() {
	ops.unlock()
	ops.wg.Wait()
}

// everySecond calls try once a second until it reports done or ctx ends.
func everySecond(ctx context.Context, try func() (done bool)) {
	for range wait.Every(ctx, time.Second) {
		if try() {
			return
		}
	}
}
