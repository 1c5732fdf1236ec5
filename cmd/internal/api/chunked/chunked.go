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

// Conn is a connection that carries a Stream.
type Conn struct {
	net.Conn
	stream *Stream
}

// New frames conn. It reads from in, which is conn or a buffer of it.
func New(conn net.Conn, in io.Reader) *Conn { return &Conn{conn, NewStream(conn, in)} }

// Read implements net.Conn.
func (c *Conn) Read(b []byte) (int, error) { return c.stream.Read(b) }

// Write implements net.Conn.
func (c *Conn) Write(b []byte) (int, error) { return c.stream.Write(b) }

// CloseWrite ends this direction. The other stays open.
func (c *Conn) CloseWrite() error { return c.stream.CloseWrite() }

// Stream frames both directions of a connection. Read returns io.EOF only after the other end's CloseWrite.
// Once a Read has failed, even by its deadline, all later ones fail too.
type Stream struct {
	in io.Reader

	mu  sync.Mutex
	buf *bufio.Writer
	out io.WriteCloser // nil after CloseWrite
}

// bufferSize holds what io.Copy writes at a time, in two frames.
const bufferSize = 32<<10 + 32

// NewStream frames out and in. If in is a *bufio.Reader, the bytes after the stream's end stay in its buffer.
func NewStream(out io.Writer, in io.Reader) *Stream {
	buf := bufio.NewWriterSize(out, bufferSize)

	return &Stream{in: httputil.NewChunkedReader(in), buf: buf, out: httputil.NewChunkedWriter(buf)}
}

// Read implements io.Reader.
func (s *Stream) Read(b []byte) (int, error) { return s.in.Read(b) }

// Write implements io.Writer.
func (s *Stream) Write(b []byte) (int, error) {
	s.mu.Lock()
	defer s.mu.Unlock()

	if s.out == nil {
		return 0, net.ErrClosed
	}
	if _, err := s.out.Write(b); err != nil {
		return 0, err
	}
	if err := s.buf.Flush(); err != nil {
		return 0, err
	}
	return len(b), nil
}

// CloseWrite ends this direction. The other stays open.
func (s *Stream) CloseWrite() error {
	s.mu.Lock()
	defer s.mu.Unlock()

	if s.out == nil {
		return nil
	}
	_ = s.out.Close() // Flush reports the error
	s.out = nil

	return s.buf.Flush()
}
