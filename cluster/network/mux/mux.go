// Package mux carries many streams on one connection, in both directions. It is built on yamux, to which it adds
// streams that close like TCP's, and room for short messages beside a transfer.
package mux

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/libp2p/go-yamux/v5"
)

// Conn is a TLS connection, or another that wraps one which closes at once.
type Conn interface {
	net.Conn
	NetConn() net.Conn
}

// Config describes one end of a connection.
type Config struct {
	Dialled bool // by this host

	// A stream buffers at most Window bytes, so these bound what the peer can make this host hold. Window also limits a
	// transfer to that much in each round trip.
	MaxStreams, Window uint32
	// StartsOpen gives a stream all of Window at once. Otherwise it begins with 256 KiB, which doubles while a transfer keeps it full.
	StartsOpen bool

	// With a Heartbeat, a quiet connection is pinged that often, and ends after DeadAfter without a byte.
	Heartbeat, DeadAfter time.Duration
}

// writeTimeout is how long the peer may take no byte at all.
const writeTimeout = 30 * time.Second

// Session is one end of a multiplexed connection.
type Session struct {
	yamux *yamux.Session
	conn  *watched
}

// New takes over conn.
func New(conn Conn, cfg Config) (*Session, error) {
	c := yamux.DefaultConfig()
	c.LogOutput, c.ConnectionWriteTimeout = io.Discard, writeTimeout
	c.EnableKeepAlive, c.KeepAliveInterval = cfg.Heartbeat > 0, cfg.Heartbeat
	c.MaxStreamWindowSize, c.MaxIncomingStreams = cfg.Window, cfg.MaxStreams
	if cfg.StartsOpen {
		c.InitialStreamWindowSize = cfg.Window
	}
	c.MeasureRTTInterval = time.Hour // only to size the windows; an idle connection must cost nothing

	start := yamux.Server
	if cfg.Dialled {
		start = yamux.Client
	}

	limitUnsent(conn.NetConn()) // keeps transfers from piling up in the socket's buffer, ahead of short messages
	w := &watched{Conn: conn, deadAfter: cfg.DeadAfter, backlog: newBacklog()}
	w.heard.Store(new(time.Now()))

	s, err := start(w, c, nil)
	if err != nil {
		return nil, errors.Join(fmt.Errorf("multiplex a connection: %w", err), w.Close())
	}
	return &Session{s, w}, nil
}

// Open starts a stream, without waiting for the peer.
func (s *Session) Open(ctx context.Context) (*Stream, error) {
	return s.stream(s.yamux.OpenStream(ctx))
}

// Accept returns the peer's next stream. It fails once the connection has ended.
func (s *Session) Accept() (*Stream, error) { return s.stream(s.yamux.AcceptStream()) }

func (s *Session) stream(y *yamux.Stream, err error) (*Stream, error) {
	if err != nil {
		return nil, err
	}
	return newStream(y, s.conn.backlog), nil
}

// Ping returns nil once the peer's process has answered.
func (s *Session) Ping(ctx context.Context) error {
	answered := make(chan error, 1)
	go func() {
		_, err := s.yamux.Ping()
		answered <- err
	}()

	select {
	case err := <-answered:
		return err
	case <-ctx.Done():
		return ctx.Err()
	}
}

// Heard returns when the last byte arrived. Any counts as a sign of life, since a ping's answer may wait behind a transfer.
func (s *Session) Heard() time.Time { return *s.conn.heard.Load() }

// HungUp reports whether the other host's kernel has ended the connection.
func (s *Session) HungUp() bool { return s.conn.hungUp.Load() }

// Closed reports whether the connection has ended.
func (s *Session) Closed() bool { return s.conn.closed.Load() }

// Close ends the connection and its streams. It does not block.
func (s *Session) Close() error { return s.conn.Close() }

// watched wraps a Session's connection to record when data last arrived, and how the connection ended.
type watched struct {
	Conn
	deadAfter time.Duration
	backlog   *backlog // counts the bytes queued in yamux; large writes wait until theirs are sent

	heard          atomic.Pointer[time.Time]
	hungUp, closed atomic.Bool
}

// Read implements net.Conn.
func (w *watched) Read(b []byte) (int, error) {
	if w.deadAfter > 0 {
		w.SetReadDeadline(time.Now().Add(w.deadAfter))
	}
	n, err := w.Conn.Read(b)

	switch {
	case err == nil:
		w.heard.Store(new(time.Now()))
	case !errors.Is(err, os.ErrDeadlineExceeded) && !errors.Is(err, net.ErrClosed) && !errors.Is(err, syscall.ETIMEDOUT):
		w.hungUp.Store(true) // neither a timeout nor a local Close, so the other end has closed or reset the connection
	}
	return n, err
}

// Write implements net.Conn.
func (w *watched) Write(b []byte) (int, error) {
	defer w.backlog.remove(len(b) - header) // b is one yamux frame, and the backlog counts only its payload

	return w.Conn.Write(b)
}

// Close implements net.Conn. Unlike a TLS close, it does not wait to write to a dead host.
func (w *watched) Close() error {
	w.closed.Store(true)
	w.backlog.close()
	err := w.NetConn().Close()
	w.Conn.Close()

	return err
}
