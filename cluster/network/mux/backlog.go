package mux

import "sync"

const (
	header = 12       // the bytes that yamux puts before each write
	bulk   = 4 << 10  // a write from this size on is part of a transfer
	turn   = 32 << 10 // the bytes that one transfer sends before other streams get to write
)

// backlog counts the streams' bytes that wait for the connection. yamux sends them in order of arrival and would take each
// stream's whole window, so that on a slow uplink heartbeats would wait for seconds behind an image.
type backlog struct {
	mu           sync.Mutex
	moved        sync.Cond // wakes the writers that wait in add
	queued, sent int64     // running totals of the bytes given to yamux, and of those written to the connection
	closed       bool
}

func newBacklog() *backlog {
	b := new(backlog)
	b.moved.L = &b.mu

	return b
}

// add counts a write of n bytes that yamux has queued. If the write is part of a transfer, add blocks until it has been
// sent, the backlog is closed, or giveUp returns true. Call wake to have giveUp checked again.
func (b *backlog) add(n int, giveUp func() bool) {
	b.mu.Lock()
	defer b.mu.Unlock()

	b.queued += int64(n)
	for end := b.queued; n >= bulk && b.sent < end && !b.closed && !giveUp(); {
		b.moved.Wait()
	}
}

func (b *backlog) remove(n int) {
	b.mu.Lock()
	defer b.mu.Unlock()

	b.sent += int64(n)
	b.moved.Broadcast()
}

func (b *backlog) wake() { b.remove(0) }

func (b *backlog) close() {
	b.mu.Lock()
	defer b.mu.Unlock()

	b.closed = true
	b.moved.Broadcast()
}
