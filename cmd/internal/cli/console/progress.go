package console

import (
	"fmt"
	"io"
	"os"
	"time"

	"github.com/docker/go-units"
)

// WithProgress wraps r to show how much has been read, if standard error is a terminal.
func (c *Console) WithProgress(r io.Reader) io.Reader {
	if !c.Err.IsTerminal() {
		return r
	}
	w := &progressReader{Reader: r, to: c.Err}
	if f, ok := r.(*os.File); ok {
		if st, err := f.Stat(); err == nil && st.Mode().IsRegular() {
			w.whole = " of " + units.HumanSize(float64(st.Size()))
		}
	}
	return w
}

// progressInterval is the minimum time between updates, to avoid flicker.
const progressInterval = 200 * time.Millisecond

type progressReader struct {
	io.Reader
	to      io.Writer
	whole   string // " of SIZE", if the size is known
	read    int64
	updated time.Time
}

// Read implements io.Reader. Each update overwrites the last, and the line is cleared at the end.
func (w *progressReader) Read(b []byte) (int, error) {
	n, err := w.Reader.Read(b)
	w.read += int64(n)
	switch now := time.Now(); {
	case err != nil && !w.updated.IsZero():
		fmt.Fprint(w.to, "\r\x1b[K")
	case err == nil && now.Sub(w.updated) >= progressInterval:
		w.updated = now
		fmt.Fprintf(w.to, "\rSent %s%s\x1b[K", units.HumanSize(float64(w.read)), w.whole)
	}
	return n, err
}
