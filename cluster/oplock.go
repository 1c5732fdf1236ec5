package cluster

// opLock is a channel-based mutex. It is held across network calls, and testing/synctest does not advance time while a
// goroutine waits for a sync.Mutex.
type opLock chan struct{}

func newOpLock() opLock { return make(opLock, 1) }

// Lock acquires the lock.
func (l opLock) Lock() { l <- struct{}{} }

// Unlock releases the lock.
func (l opLock) Unlock() { <-l }

// TryLock acquires the lock if it is free and reports whether it did.
func (l opLock) TryLock() bool {
	select {
	case l <- struct{}{}:
		return true
	default:
		return false
	}
}
