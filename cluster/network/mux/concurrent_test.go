package mux

import (
	"io"
	"net"
	"sync"
	"testing"
	"testing/synctest"
)

// openStream opens a stream on a connection that is stalled until accept is called. accept returns the stream's other end.
func openStream(t *testing.T) (opened *Stream, accept func() *Stream) {
	t.Helper()
	start := func(conn net.Conn, dialled bool) *Session {
		session, err := New(stalled{conn}, Config{Dialled: dialled, MaxStreams: 1, Window: 256 << 10})
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { session.Close() })
		return session
	}

	near, far := net.Pipe()
	opened, err := start(near, true).Open(t.Context())
	if err != nil {
		t.Fatal(err)
	}

	return opened, func() *Stream {
		accepted, err := start(far, false).Accept()
		if err != nil {
			t.Fatal(err)
		}
		return accepted
	}
}

func TestConcurrentWritesStayWithinTheWindow(t *testing.T) {
	// The writes fill yamux's queue before they fill the window, and together they exceed the window.
	const writers, size = 200, 3000

	synctest.Test(t, func(t *testing.T) {
		sender, accept := openStream(t)
		for range writers {
			go sender.Write(make([]byte, size))
		}
		synctest.Wait()

		receiver := accept()
		synctest.Wait() // everything that the sender lets through arrives before the first read

		if n, err := io.CopyN(io.Discard, receiver, writers*size); err != nil {
			t.Errorf("after %d of %d bytes: %v", n, writers*size, err)
		}
	})
}

func TestConcurrentReadsEachGetData(t *testing.T) {
	const readers = 10

	synctest.Test(t, func(t *testing.T) {
		sender, accept := openStream(t)
		receiver := accept()

		var reads sync.WaitGroup
		for range readers {
			reads.Go(func() {
				if n, err := receiver.Read(make([]byte, 1)); n != 1 || err != nil {
					t.Errorf("read %d bytes: %v", n, err)
				}
			})
		}
		synctest.Wait()

		if _, err := sender.Write(make([]byte, readers)); err != nil {
			t.Error(err)
		}
		synctest.Wait()

		receiver.Close() // fails the reads that are still blocked
		reads.Wait()
	})
}
