package inventory

import (
	"errors"
	"io"
	"testing"

	"github.com/minictl/minictl/runtime/ctrd"
)

type countedStream struct {
	ctrd.Stream
	closed int
}

func (s *countedStream) Close() error { s.closed++; return nil }

func TestClientsThatAttachedBeforeTheStart(t *testing.T) {
	gone := newEarlyStream(ctrd.AttachOptions{})
	if err := gone.Close(); err != nil {
		t.Fatal(err)
	}

	here, fails, after := newEarlyStream(ctrd.AttachOptions{Stdout: true}), newEarlyStream(ctrd.AttachOptions{Stderr: true}), newEarlyStream(ctrd.AttachOptions{})
	var streams []*countedStream
	refused := errors.New("refused")
	err := connectAll([]*earlyStream{gone, here, fails, after}, func(o ctrd.AttachOptions) (ctrd.Stream, error) {
		if o.Stderr {
			return nil, refused
		}
		streams = append(streams, &countedStream{})
		return streams[len(streams)-1], nil
	})
	if !errors.Is(err, refused) {
		t.Errorf("err = %v", err)
	}

	if len(streams) != 1 || streams[0].closed != 0 {
		t.Errorf("streams of one who has gone and one who is here: %+v", streams)
	}

	for name, l := range map[string]*earlyStream{"the one that failed": fails, "the one after it": after} {
		select {
		case <-l.ready:
		default:
			t.Errorf("%s waits for ever", name)
		}
	}

	// One who goes in the moment of the start.
	going, s := newEarlyStream(ctrd.AttachOptions{}), &countedStream{}
	close(going.closed)
	going.connect(s)
	if s.closed == 0 {
		t.Error("the stream of one who has gone stays open")
	}
}

// TestEarlyStream waits for the start, and no longer than its client.
func TestEarlyStream(t *testing.T) {
	l := newEarlyStream(ctrd.AttachOptions{})
	read := make(chan error, 1)
	go func() { _, err := l.Read(make([]byte, 1)); read <- err }()
	if err := l.Close(); err != nil {
		t.Fatal(err)
	}
	if err := <-read; !errors.Is(err, io.EOF) {
		t.Errorf("read after close: %v", err)
	}
	l = newEarlyStream(ctrd.AttachOptions{})
	l.fail(errors.New("no start"))
	if _, err := l.Read(make([]byte, 1)); !errors.Is(err, io.EOF) {
		t.Errorf("read after a failed start: %v", err)
	}
}
