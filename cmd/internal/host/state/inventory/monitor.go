package inventory

import (
	"context"
	"sync"
)

// Monitor controls the goroutine that runs a container's health check.
type Monitor struct {
	mu   sync.Mutex
	stop context.CancelFunc
}

// Start stops the previous check and returns the context for a new one.
func (m *Monitor) Start(ctx context.Context) context.Context {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.stop != nil {
		m.stop()
	}
	ctx, m.stop = context.WithCancel(ctx)
	return ctx
}

// Stop stops the check, and reports whether one was running.
func (m *Monitor) Stop() bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.stop == nil {
		return false
	}
	m.stop()
	m.stop = nil
	return true
}
