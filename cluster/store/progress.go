package store

import (
	"context"
	"sync"
)

// Progress holds the index of the last log entry that this host's copy of the store has applied, for use by backends.
// The zero value is at index 0. It is safe for concurrent use.
type Progress struct {
	mu      sync.Mutex
	index   uint64
	changed chan struct{} // closed by Advance; nil until a caller waits
}

// Index returns the applied index.
func (p *Progress) Index() uint64 {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.index
}

// Advance sets the applied index and wakes the waiters.
func (p *Progress) Advance(index uint64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.index = index
	if p.changed != nil {
		close(p.changed)
		p.changed = nil
	}
}

// Wait returns nil once index has been applied. It returns ctx's error if ctx ends first, and ErrClosed if stopped is
// closed first.
func (p *Progress) Wait(ctx context.Context, index uint64, stopped <-chan struct{}) error {
	for {
		p.mu.Lock()
		if p.changed == nil {
			p.changed = make(chan struct{})
		}
		applied, changed := p.index, p.changed
		p.mu.Unlock()
		if applied >= index {
			return nil
		}

		select {
		case <-changed:
		case <-ctx.Done():
			return ctx.Err()
		case <-stopped:
			return ErrClosed
		}
	}
}
