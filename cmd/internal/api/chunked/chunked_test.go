package chunked

import (
	"bytes"
	"errors"
	"io"
	"net"
	"testing"
	"testing/iotest"
)

// wire is a connection that keeps what is written.
type wire struct {
	net.Conn
	sent bytes.Buffer
}

func (w *wire) Write(b []byte) (int, error) { return w.sent.Write(b) }

// FuzzOnlyAWholeStreamEnds writes data in pieces, and reads it back whole and cut short.
func FuzzOnlyAWholeStreamEnds(f *testing.F) {
	f.Add([]byte("0\r\n\r\n"), uint16(0), uint16(3))
	f.Add([]byte{}, uint16(1), uint16(0))
	f.Add(bytes.Repeat([]byte("key"), 30_000), uint16(0), uint16(12)) // a long session at a terminal, key by key
	f.Add(bytes.Repeat([]byte{0}, 100_000), uint16(50_000), uint16(60_000))

	f.Fuzz(func(t *testing.T, data []byte, piece, cut uint16) {
		w := &wire{}
		c := New(w, w)
		if _, err := c.Write(nil); err != nil {
			t.Fatal(err)
		}
		for rest := data; len(rest) > 0; {
			n, err := c.Write(rest[:min(len(rest), int(piece)+1)])
			if err != nil {
				t.Fatal(err)
			}
			rest = rest[n:]
		}

		if err := errors.Join(c.CloseWrite(), c.CloseWrite()); err != nil {
			t.Fatal(err)
		}
		if _, err := c.Write([]byte("late")); err == nil {
			t.Error("a write after the end succeeds")
		}

		sent := w.sent.Bytes()
		if got, err := io.ReadAll(New(nil, iotest.HalfReader(bytes.NewReader(sent)))); err != nil || !bytes.Equal(got, data) {
			t.Errorf("read %d of %d bytes: %v", len(got), len(data), err)
		}

		sent = sent[:int(cut)%len(sent)]
		if got, err := io.ReadAll(New(nil, bytes.NewReader(sent))); err == nil || !bytes.HasPrefix(data, got) {
			t.Errorf("cut after %d bytes, it reads %d: %v", len(sent), len(got), err)
		}
	})
}
