package mux

import (
	"cmp"
	"errors"
	"slices"
	"sync/atomic"
	"time"

	"github.com/libp2p/go-yamux/v5"
)

// Stream stands in for a TCP connection.
type Stream struct {
	*yamux.Stream
	backlog  *backlog // counts the unsent bytes of all streams on the connection
	closed   atomic.Bool
	deadline atomic.Pointer[time.Time] // of writes

	// A net.Conn allows concurrent calls, but a yamux stream does not. Of two readers, it wakes only one. Two writers can
	// both use the same part of the send window, and the peer then closes the whole connection.
	readLock, writeLock lock
}

// lock is a mutex made of a channel. Waiting for a sync.Mutex would stop the virtual time of testing/synctest.
type lock chan struct{}

func (l lock) acquire() { l <- struct{}{} }
func (l lock) release() { <-l }

func newStream(y *yamux.Stream, b *backlog) *Stream {
	return &Stream{Stream: y, backlog: b, readLock: make(lock, 1), writeLock: make(lock, 1)}
}

// Read implements net.Conn.
func (s *Stream) Read(b []byte) (int, error) {
	s.readLock.acquire()
	defer s.readLock.release()

	return s.Stream.Read(b)
}

// Write implements net.Conn. It splits b into pieces of turn bytes. After a piece of at least bulk bytes, backlog.add
// blocks until the piece is sent, so that a large transfer cannot queue up ahead of other streams' short messages. The
// deadline and Close end that wait: backlog.wake makes add check giveUp again.
func (s *Stream) Write(b []byte) (written int, err error) {
	s.writeLock.acquire()
	defer s.writeLock.release()

	deadline := *cmp.Or(s.deadline.Load(), new(time.Time))
	if !deadline.IsZero() && len(b) >= bulk {
		defer time.AfterFunc(time.Until(deadline), s.backlog.wake).Stop()
	}
	giveUp := func() bool { return s.closed.Load() || !deadline.IsZero() && !time.Now().Before(deadline) }

	for piece := range slices.Chunk(b, turn) {
		n, err := s.Stream.Write(piece)
		s.backlog.add(n, giveUp)
		written += n
		if err != nil {
			return written, err
		}
	}
	return written, nil
}

// SetDeadline implements net.Conn.
func (s *Stream) SetDeadline(t time.Time) error {
	return errors.Join(s.SetReadDeadline(t), s.SetWriteDeadline(t))
}

// SetWriteDeadline implements net.Conn.
func (s *Stream) SetWriteDeadline(t time.Time) error {
	s.deadline.Store(&t)
	return s.Stream.SetWriteDeadline(t)
}

// Close implements net.Conn. As with TCP, the other end can read what was written and its writes fail, and Close does not wait
// for a congested connection.
func (s *Stream) Close() error {
	if s.closed.Swap(true) {
		return nil
	}

	s.Stream.SetDeadline(time.Unix(1, 0)) // ends the reads and writes under way
	s.backlog.wake()

	go func() {
		s.CloseWrite() // which fails only if the stream has ended
		s.Reset()
	}()
	return nil
}
