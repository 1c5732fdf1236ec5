package transport

import (
	"bytes"
	"encoding/binary"
	"io"
	"net"
	"slices"
)

const (
	maxPiece    = 16<<10 - 2 // with its head, one record of TLS
	recentCount = 4
	recentSize  = 512 // the longest piece that is remembered
)

// terse compresses a connection: a write that repeats a recent one takes two bytes. An idle raft keeps sending the same
// few messages, which are longer than the packets' headers.
//
// Writes are split into pieces, each with a two-byte header n in network order. If n < recentCount, n is the index of a
// recent piece. Otherwise n-recentCount bytes follow.
//
// One goroutine may read while another writes. After an error, the connection is unusable.
type terse struct {
	net.Conn
	sent, received recent
	unread         []byte
}

// recent holds the last short pieces that were sent in full in one direction. Both ends keep identical copies.
type recent [recentCount][]byte

func (r *recent) add(piece []byte) {
	if len(piece) <= recentSize {
		copy(r[1:], r[:])
		r[0] = piece
	}
}

// Write implements net.Conn.
func (c *terse) Write(b []byte) (written int, err error) {
	for piece := range slices.Chunk(b, maxPiece) {
		if _, err := c.Conn.Write(c.encode(piece)); err != nil {
			return written, err
		}
		written += len(piece)
	}
	return written, nil
}

func (c *terse) encode(piece []byte) []byte {
	if i := slices.IndexFunc(c.sent[:], func(old []byte) bool { return bytes.Equal(old, piece) }); i >= 0 {
		return binary.BigEndian.AppendUint16(nil, uint16(i))
	}

	out := append(binary.BigEndian.AppendUint16(nil, uint16(recentCount+len(piece))), piece...)
	c.sent.add(out[2:])
	return out
}

// Read implements net.Conn.
func (c *terse) Read(b []byte) (n int, err error) {
	for len(c.unread) == 0 {
		if c.unread, err = c.decode(); err != nil {
			return 0, err
		}
	}

	n = copy(b, c.unread)
	c.unread = c.unread[n:]
	return n, nil
}

func (c *terse) decode() ([]byte, error) {
	var head [2]byte
	if _, err := io.ReadFull(c.Conn, head[:]); err != nil {
		return nil, err
	}

	n := binary.BigEndian.Uint16(head[:])
	if n < recentCount {
		return c.received[n], nil
	}

	piece := make([]byte, n-recentCount)
	if _, err := io.ReadFull(c.Conn, piece); err != nil {
		return nil, err
	}
	c.received.add(piece)
	return piece, nil
}
