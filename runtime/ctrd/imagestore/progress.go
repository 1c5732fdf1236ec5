package imagestore

import (
	"errors"
	"io"
	"sync"
	"time"

	"github.com/minictl/minictl/runtime/image"
)

// counter reports the progress of a transfer, at most ten times a second.
type counter struct {
	io.ReadCloser
	n      int64
	last   time.Time
	report func(n int64)
}

// Read implements io.Reader.
func (c *counter) Read(b []byte) (int, error) {
	n, err := c.ReadCloser.Read(b)
	c.n += int64(n)
	if now := time.Now(); now.Sub(c.last) >= 100*time.Millisecond {
		c.last = now
		c.report(c.n)
	}
	return n, err
}

// Seek implements io.Seeker, so that a transfer can resume.
func (c *counter) Seek(offset int64, whence int) (int64, error) {
	s, ok := c.ReadCloser.(io.Seeker)
	if !ok {
		return 0, errors.ErrUnsupported
	}
	n, err := s.Seek(offset, whence)
	if err == nil {
		c.n = n
	}
	return n, err
}

// lockedProgress makes a Progress safe for concurrent use.
type lockedProgress struct {
	mu sync.Mutex
	p  image.Progress
}

// Status implements image.Progress.
func (o *lockedProgress) Status(status, id string, current, total int64) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.p.Status(status, id, current, total)
}

// Stream implements image.Progress.
func (o *lockedProgress) Stream(text string) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.p.Stream(text)
}
