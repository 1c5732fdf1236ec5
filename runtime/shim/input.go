package shim

import (
	"errors"
	"io"
	"os"
	"sync"
	"syscall"
	"time"
)

// openTimeout bounds the wait for the runc task service to open its end of stdin.
const openTimeout = 5 * time.Second

// input is the container's stdin, shared by its clients.
type input struct {
	path string // of the FIFO
	end  func() // closes the runc task service's own write end, without which the container would see no EOF

	mu   sync.Mutex
	file *os.File
	once sync.Once
}

// open opens the FIFO's write end. The runc task service opens the read end asynchronously after Create, and data or
// EOF sent before that would be lost. A non-blocking open fails with ENXIO until there is a reader.
func (in *input) open() error {
	tick := time.NewTicker(time.Millisecond)
	defer tick.Stop()
	for end := time.Now().Add(openTimeout); ; <-tick.C {
		f, err := os.OpenFile(in.path, os.O_WRONLY|syscall.O_NONBLOCK, 0)
		if err == nil {
			in.mu.Lock()
			in.file = f
			in.mu.Unlock()
			return nil
		}
		if !errors.Is(err, syscall.ENXIO) || time.Now().After(end) {
			return err
		}
	}
}

// copyFrom feeds the container from one client until that client's input ends.
func (in *input) copyFrom(r io.Reader) {
	buf := make([]byte, 4<<10)
	for {
		n, err := r.Read(buf)
		if n > 0 {
			// As in docker, discard input after the container has closed stdin, but keep reading to see the client's
			// EOF.
			_, _ = in.write(buf[:n])
		}
		if err != nil {
			return
		}
	}
}

// write blocks while the container does not read; one client at a time.
func (in *input) write(p []byte) (int, error) {
	in.mu.Lock()
	defer in.mu.Unlock()
	if in.file == nil {
		return 0, os.ErrClosed
	}
	return in.file.Write(p)
}

// finish ends the container's input.
func (in *input) finish() {
	in.once.Do(func() {
		in.shut()
		in.end()
	})
}

// shut closes the write end without taking mu, which interrupts a blocked write.
func (in *input) shut() {
	if f := in.file; f != nil {
		f.Close()
	}
}
