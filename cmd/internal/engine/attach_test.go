package engine

import (
	"errors"
	"io"
	"testing"
	"time"

	"github.com/containerd/errdefs"
	mobycontainer "github.com/moby/moby/api/types/container"

	"github.com/minictl/minictl/cluster/store/memstore"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/runtime/ctrd"
	"github.com/minictl/minictl/runtime/logs"
)

func TestWrongDetachKeysAreRefusedBeforeAnythingIsAttached(t *testing.T) {
	e := newHost(t, memstore.New(), "a")
	b := newBox(t, e, "tty")
	b.spec.Config.Tty, b.spec.Config.OpenStdin = true, true
	_, err := e.ContainerAttach(t.Context(), "tty", api.AttachOptions{Stream: true, Stdin: true, Stdout: true, DetachKeys: "ctrl-nothing"})
	if !errdefs.IsInvalidArgument(err) || len(b.late) > 0 {
		t.Errorf("attach: %v, %d wait for the start", err, len(b.late))
	}
	b.status.State = mobycontainer.StateRunning
	if _, err := e.ExecCreate(t.Context(), "tty", mobycontainer.ExecCreateRequest{Cmd: []string{"sh"}, Tty: true, DetachKeys: "ctrl-nothing"}); !errdefs.IsInvalidArgument(err) {
		t.Errorf("exec: %v", err)
	}
}

type countedStream struct {
	emptyStream
	closed int
}

func (s *countedStream) Close() error { s.closed++; return nil }

func TestClientsThatAttachedBeforeTheStart(t *testing.T) {
	gone := newLateStream(ctrd.AttachOptions{})
	if err := gone.Close(); err != nil {
		t.Fatal(err)
	}

	here, fails, after := newLateStream(ctrd.AttachOptions{Stdout: true}), newLateStream(ctrd.AttachOptions{Stderr: true}), newLateStream(ctrd.AttachOptions{})
	var streams []*countedStream
	refused := errors.New("refused")
	err := connectAll([]*lateStream{gone, here, fails, after}, func(o ctrd.AttachOptions) (ctrd.Stream, error) {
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

	for name, l := range map[string]*lateStream{"the one that failed": fails, "the one after it": after} {
		select {
		case <-l.ready:
		default:
			t.Errorf("%s waits for ever", name)
		}
	}

	// One who goes in the moment of the start.
	going, s := newLateStream(ctrd.AttachOptions{}), &countedStream{}
	close(going.closed)
	going.connect(s)
	if s.closed == 0 {
		t.Error("the stream of one who has gone stays open")
	}
}

// TestAttachBetweenTwoRuns: while the first is cleared up after, "start -a" is already about the second.
func TestAttachBetweenTwoRuns(t *testing.T) {
	e := newHost(t, memstore.New(), "a")
	b := newBox(t, e, "once")
	b.task = &ctrd.Task{} // its shim is gone
	b.status.State = mobycontainer.StateExited
	s, err := e.ContainerAttach(t.Context(), "once", api.AttachOptions{Stream: true, Stdout: true})
	if err != nil || len(b.late) != 1 {
		t.Fatalf("attach: %v, %d wait for the start", err, len(b.late))
	}
	if err := s.Close(); err != nil {
		t.Error(err)
	}
}

// TestAttachAfterTheEnd: what a run has written is in the log when its shim is gone.
func TestAttachAfterTheEnd(t *testing.T) {
	e := newHost(t, memstore.New(), "a")
	b := newBox(t, e, "once")
	b.began = time.Now()
	b.status.StartedAt = b.began.Add(time.Minute) // a start is noted when it has succeeded
	w, err := logs.NewWriter(e.logDir(b.id), logs.Limits{}, nil)
	if err != nil {
		t.Fatal(err)
	}

	w.Write(logs.Stdout, []byte("of the run before\n"), b.began.Add(-time.Second))
	w.Write(logs.Stdout, []byte("out\n"), b.began.Add(time.Second))
	w.Write(logs.Stderr, []byte("err\n"), b.began.Add(time.Second))
	if err := w.Close(); err != nil {
		t.Fatal(err)
	}

	for _, c := range []struct {
		opts api.AttachOptions
		want string
	}{
		{api.AttachOptions{Stdout: true}, "\x01\x00\x00\x00\x00\x00\x00\x04out\n"}, {api.AttachOptions{Stderr: true}, "\x02\x00\x00\x00\x00\x00\x00\x04err\n"},
		{api.AttachOptions{Stdin: true}, ""}, {api.AttachOptions{Stdout: true, Logs: true}, ""},
	} {
		s := e.endedStream(t.Context(), b, c.opts)
		got, err := io.ReadAll(s)
		if string(got) != c.want || err != nil {
			t.Errorf("%+v: %q, %v, want %q", c.opts, got, err, c.want)
		}
		if err := s.Close(); err != nil {
			t.Error(err)
		}
	}
}
