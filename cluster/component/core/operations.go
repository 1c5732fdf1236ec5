package core

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/containerd/errdefs"
)

// Operations runs one operation at a time, and owns the cluster's background goroutines. An operation is anything that
// replaces this host's identity, its local store or its listener, such as a join or a leave.
type Operations struct {
	// lock is the operation lock. It is a channel because it is held across network calls, and testing/synctest does not
	// advance time while a goroutine waits for a sync.Mutex.
	lock chan struct{}

	background       context.Context // passed to the background goroutines
	cancelBackground context.CancelFunc
	// closing ends before background. BeginClose waits for the operation in progress, which must stop waiting for other hosts.
	closing       context.Context
	cancelClosing context.CancelFunc

	mu         sync.Mutex
	closed     bool // written with both lock and mu held
	goroutines sync.WaitGroup
}

// NewOperations returns an unlocked Operations. To shut it down, call BeginClose, CancelBackground and EndClose.
func NewOperations() *Operations {
	ops := &Operations{lock: make(chan struct{}, 1)}
	ops.background, ops.cancelBackground = context.WithCancel(context.Background())
	ops.closing, ops.cancelClosing = context.WithCancel(ops.background)
	return ops
}

// Lock takes the operation lock.
func (ops *Operations) Lock() { ops.lock <- struct{}{} }

// Unlock releases the operation lock.
func (ops *Operations) Unlock() { <-ops.lock }

// TryLock takes the operation lock if it is free, and reports whether it did.
func (ops *Operations) TryLock() bool {
	select {
	case ops.lock <- struct{}{}:
		return true
	default:
		return false
	}
}

// Begin takes the operation lock for the command named verb, unless the cluster is closed. On success the caller must Unlock.
func (ops *Operations) Begin(verb string) error {
	ops.Lock()
	if ops.closed {
		ops.Unlock()
		return fmt.Errorf("%s cluster: it is closed: %w", verb, errdefs.ErrFailedPrecondition)
	}
	return nil
}

// EverySecondLocked calls try once a second with the operation lock held, until try reports done or ctx ends.
func (ops *Operations) EverySecondLocked(ctx context.Context, try func() (done bool)) {
	EverySecond(ctx, func() (done bool) {
		// Skip this round rather than block: a shutdown waits for this goroutine.
		if !ops.TryLock() {
			return false
		}
		defer ops.Unlock()

		if ctx.Err() != nil {
			return true
		}
		return try()
	})
}

// Context returns the context for background work. It ends with CancelBackground.
func (ops *Operations) Context() context.Context { return ops.background }

// ClosingErr returns an error once BeginClose has been called.
func (ops *Operations) ClosingErr() error { return ops.closing.Err() }

// WithTimeout is like context.WithTimeout, but the context also ends when BeginClose is called.
func (ops *Operations) WithTimeout(ctx context.Context, timeout time.Duration) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	stop := context.AfterFunc(ops.closing, cancel)
	return ctx, func() {
		stop()
		cancel()
	}
}

// Go calls run in a background goroutine, for which EndClose waits. After BeginClose it does nothing.
func (ops *Operations) Go(run func(context.Context)) {
	ops.mu.Lock()
	defer ops.mu.Unlock()
	if !ops.closed {
		ops.goroutines.Go(func() { run(ops.background) })
	}
}

// BeginClose interrupts the operation in progress, takes the lock, and refuses further operations. It returns false,
// without the lock, if the cluster is closed already.
func (ops *Operations) BeginClose() bool {
	ops.cancelClosing()
	if err := ops.Begin("close"); err != nil {
		return false
	}

	ops.mu.Lock()
	defer ops.mu.Unlock()
	ops.closed = true
	return true
}

// CancelBackground tells the background goroutines to return.
func (ops *Operations) CancelBackground() { ops.cancelBackground() }

// EndClose releases the lock that BeginClose took, and waits for the background goroutines.
func (ops *Operations) EndClose() {
	// Unlock first: a goroutine that is blocked in Lock notices the shutdown only once it has the lock.
	ops.Unlock()
	ops.goroutines.Wait()
}
