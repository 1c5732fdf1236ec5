package ctrd

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"syscall"

	"github.com/minictl/minictl/runtime/shim/wire"
)

// Stream is a process's stdio. Read returns raw bytes with a TTY, and docker's multiplexed frames without. Write goes
// to the process's stdin.
type Stream interface {
	io.ReadWriteCloser
	// CloseWrite ends the input towards the process.
	CloseWrite() error
}

// AttachOptions choose the streams.
type AttachOptions struct{ Stdin, Stdout, Stderr bool }

// Attach connects to the container's stdio. After NewTask and before Start it
// misses nothing; several clients may be attached, and the slowest sets the pace.
func (t *Task) Attach(ctx context.Context, o AttachOptions) (Stream, error) {
	c, err := wire.Attach(ctx, t.socket, o.Stdin, o.Stdout, o.Stderr)
	if err != nil {
		return nil, fmt.Errorf("attach to container: %w", err)
	}
	return attached{c}, nil
}

// attached is a Stream through the shim.
type attached struct{ *wire.Conn }

// Read implements io.Reader. A shim that exits with unread input resets the connection after its last output, so a
// reset counts as EOF.
func (a attached) Read(p []byte) (int, error) {
	n, err := a.Conn.Read(p)
	if errors.Is(err, syscall.ECONNRESET) {
		err = io.EOF
	}
	return n, err
}

// StoreFDs stores open files, such as the container's DNS sockets, under name in the container's shim, where they
// outlive the daemon. An empty list deletes the entry. The caller's files stay open.
func (t *Task) StoreFDs(ctx context.Context, name string, files []*os.File) error {
	return wire.Put(ctx, t.socket, name, files)
}

// LoadFDs returns the files that StoreFDs stored, in order, or ErrNotFound.
func (t *Task) LoadFDs(ctx context.Context, name string) ([]*os.File, error) {
	return wire.Get(ctx, t.socket, name)
}
