package transport

import (
	"bytes"
	"io"
	"net"
	"testing"
	"testing/iotest"

	"pgregory.net/rapid"
)

// recorded is a connection that reads what was written to it.
type recorded struct {
	net.Conn
	wire bytes.Buffer
}

func (r *recorded) Read(b []byte) (int, error)  { return r.wire.Read(b) }
func (r *recorded) Write(b []byte) (int, error) { return r.wire.Write(b) }

func TestTerseCarriesAnyWrites(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		below := &recorded{}
		writer, buffer := &terse{Conn: below}, make([]byte, 3*maxPiece)

		var want []byte
		for range rapid.IntRange(0, 40).Draw(t, "writes") {
			b := buffer[:rapid.SampledFrom([]int{0, 1, 9, recentSize, recentSize + 1, maxPiece, 2*maxPiece + 1}).Draw(t, "size")]
			buffer[0] = rapid.ByteRange(0, 2).Draw(t, "content")

			if n, err := writer.Write(b); n != len(b) || err != nil {
				t.Fatalf("wrote %d of %d: %v", n, len(b), err)
			}
			want = append(want, b...)
		}

		if got, err := io.ReadAll(iotest.HalfReader(&terse{Conn: below})); err != nil || !bytes.Equal(got, want) {
			t.Fatalf("read %d bytes of %d, or others: %v", len(got), len(want), err)
		}
	})
}
