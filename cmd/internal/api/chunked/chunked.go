// Package chunked frames a connection between a client and the API of another host, with HTTP's chunked encoding in both
// directions.
//
// The end of each direction is thus marked in band. A half-close passes any number of hops, and a connection that breaks on
// the way cannot be taken for one that has ended.
package chunked

import (
	"bufio"
	"io"
	"net"
	"net/http/httputil"
	"sync"
)

// Conn is a framed connection. Read returns io.EOF only after the other end's CloseWrite. A Read that has failed, even by its
// deadline, fails for good.
type Conn struct {
	net.Conn
	in io.Reader

	mu  sync.Mutex
	buf *bufio.Writer
	out io.WriteCloser // nil after CloseWrite
}

// bufferSize holds what io.Copy writes at a time, and its frame.
const bufferSize = 32<<10 + 16

// New frames conn. It reads from in, which is conn or a buffer of it.
func New(conn net.Conn, in io.Reader) *Conn {
	buf := bufio.NewWriterSize(conn, bufferSize)

	return &Conn{Conn: conn, in: httputil.NewChunkedReader(in), buf: buf, out: httputil.NewChunkedWriter(buf)}
}

// Read implements net.Conn.
func (c *Conn) Read(b []byte) (int, error) { return c.in.Read(b) }

// Write implements net.Conn.
func (c *Conn) Write(b []byte) (int, error) {
	c.mu.Lock()
	defer c.mu.Unlock()

	if c.out == nil {
		return 0, net.ErrClosed
	}
	if _, err := c.out.Write(b); err != nil {
		return 0, err
	}
	if err := c.buf.Flush(); err != nil {
		return 0, err
	}
	return len(b), nil
}

// CloseWrite ends this direction. The other stays open.
func (c *Conn) CloseWrite() error {
	c.mu.Lock()
	defer c.mu.Unlock()

	if c.out == nil {
		return nil
	}
	_ = c.out.Close() // Flush reports the error
	c.out = nil

	return c.buf.Flush()
}
