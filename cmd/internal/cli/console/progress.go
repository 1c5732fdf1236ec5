package console

import (
	"fmt"
	"io"
	"os"
	"sync"
	"time"

	"github.com/docker/go-units"
)

// WithProgress wraps r to show how much has been read, if standard error is a terminal.
func (c *Console) WithProgress(r io.Reader) io.Reader {
	if !c.Err.IsTerminal() {
		return r
	}
	w := &progressReader{Reader: r, to: c.Err, line: c.transfers}
	if f, ok := r.(*os.File); ok {
		if st, err := f.Stat(); err == nil && st.Mode().IsRegular() {
			w.whole = " of " + units.HumanSize(float64(st.Size()))
		}
	}
	return w
}

// progressInterval is the minimum time between updates, to avoid flicker.
const progressInterval = 200 * time.Millisecond

// transferLine is the line that shows how much all transfers that are under way have read.
type transferLine struct {
	mu      sync.Mutex
	active  int
	read    int64
	updated time.Time
}

type progressReader struct {
	io.Reader
	to       io.Writer
	line     *transferLine
	whole    string // " of SIZE", if the size is known
	isActive bool
}

// Read implements io.Reader. Each update overwrites the last, and the line is cleared when the last transfer ends.
func (w *progressReader) Read(b []byte) (int, error) {
	n, err := w.Reader.Read(b)

	line := w.line
	line.mu.Lock()
	defer line.mu.Unlock()
	line.read += int64(n)
	if w.isActive {
		line.active--
	}
	if w.isActive = err == nil; w.isActive {
		line.active++
	}

	switch now := time.Now(); {
	case line.active == 0:
		if !line.updated.IsZero() {
			fmt.Fprint(w.to, "\r\x1b[K")
		}
		line.read, line.updated = 0, time.Time{}
	case now.Sub(line.updated) >= progressInterval:
		line.updated = now
		fmt.Fprintf(w.to, "\rSent %s%s\x1b[K", units.HumanSize(float64(line.read)), w.whole)
	}
	return n, err
}
