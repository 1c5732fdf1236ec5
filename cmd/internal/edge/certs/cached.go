package certs

import (
	"sync"
	"time"
)

// cached holds the result of a query that many goroutines need at about the same time. The zero value is ready for use.
type cached[T any] struct {
	mu        sync.Mutex
	value     T
	fetchedAt time.Time
}

// get returns the cached value. If the value is older than maxAge, get first replaces it with the result of fetch.
// Concurrent callers wait for that one fetch.
func (c *cached[T]) get(maxAge time.Duration, fetch func() T) T {
	c.mu.Lock()
	defer c.mu.Unlock()

	if time.Since(c.fetchedAt) > maxAge {
		c.value = fetch()
		c.fetchedAt = time.Now()
	}
	return c.value
}
