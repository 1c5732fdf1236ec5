package inventory

import (
	"sync"
	"time"

	"github.com/minictl/minictl/cmd/internal/api/apierror"
)

// Lock is a mutex that need not be waited for without end. The zero value is unlocked.
type Lock struct {
	once sync.Once
	held chan struct{}
}

func (l *Lock) slot() chan struct{} {
	l.once.Do(func() { l.held = make(chan struct{}, 1) })
	return l.held
}

// Lock waits until it has the lock.
func (l *Lock) Lock() { l.slot() <- struct{}{} }

// TryLock takes the lock if that is free.
func (l *Lock) TryLock() bool {
	select {
	case l.slot() <- struct{}{}:
		return true
	default:
		return false
	}
}

// Unlock releases the lock.
func (l *Lock) Unlock() {
	select {
	case <-l.slot():
	default:
		panic("unlock of an unlocked container")
	}
}

// AwaitOp takes c.Op, or fails after limit.
func (c *Container) AwaitOp(limit time.Duration) error {
	select {
	case c.Op.slot() <- struct{}{}:
		return nil
	case <-time.After(limit):
		return apierror.Unavailable("container %s is still busy with an earlier start, cp, export or commit after %s: "+
			"try again later; minictl info names the disks and file servers that do not answer", c.Spec().Name, limit)
	}
}
