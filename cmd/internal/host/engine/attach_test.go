package engine_test

import (
	"errors"
	"io"
	"os"
	"testing"
	"time"

	"github.com/containerd/errdefs"
	mobycontainer "github.com/moby/moby/api/types/container"

	"github.com/minictl/minictl/cluster/store/memstore"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/host/hosttest"
	"github.com/minictl/minictl/cmd/internal/host/state"
	"github.com/minictl/minictl/cmd/internal/pkg/undo"
	"github.com/minictl/minictl/runtime/ctrd"
	"github.com/minictl/minictl/runtime/logs"
)

func TestWrongDetachKeysAreRefusedBeforeAnythingIsAttached(t *testing.T) {
	h := hosttest.New(t, memstore.New(), "a")
	ctr := h.AddContainer(t, "tty")
	ctr.Spec().Config.Tty, ctr.Spec().Config.OpenStdin = true, true
	attach := api.AttachOptions{Stream: true, Stdin: true, Stdout: true, DetachKeys: "ctrl-nothing"}
	_, err := h.Engine.Attacher.ContainerAttach(t.Context(), "tty", attach)
	if !errdefs.IsInvalidArgument(err) || ctr.EarlyClients() > 0 {
		t.Errorf("attach: %v, %d wait for the start", err, ctr.EarlyClients())
	}
	ctr.Edit(func(s *state.Status) { s.State = mobycontainer.StateRunning })
	exec := mobycontainer.ExecCreateRequest{Cmd: []string{"sh"}, Tty: true, DetachKeys: "ctrl-nothing"}
	if _, err := h.Engine.Execs.ExecCreate(t.Context(), "tty", exec); !errdefs.IsInvalidArgument(err) {
		t.Errorf("exec: %v", err)
	}
}

// TestAttachBetweenTwoRuns: while the first is cleared up after, "start -a" is already about the second.
func TestAttachBetweenTwoRuns(t *testing.T) {
	h := hosttest.New(t, memstore.New(), "a")
	ctr := h.AddContainer(t, "once")
	ctr.SetTask(&ctrd.Task{}) // its shim is gone
	ctr.Edit(func(s *state.Status) { s.State = mobycontainer.StateExited })
	s, err := h.Engine.Attacher.ContainerAttach(t.Context(), "once", api.AttachOptions{Stream: true, Stdout: true})
	if err != nil || ctr.EarlyClients() != 1 {
		t.Fatalf("attach: %v, %d wait for the start", err, ctr.EarlyClients())
	}
	if err := s.Close(); err != nil {
		t.Error(err)
	}
}

// TestAttachAfterTheEnd: what a run has written is in the log when its shim is gone.
func TestAttachAfterTheEnd(t *testing.T) {
	h := hosttest.New(t, memstore.New(), "a")
	ctr := h.AddContainer(t, "once")
	began := time.Now()
	if err := ctr.ConnectEarly(t.Context(), nil, new(undo.Steps)); err != nil {
		t.Fatal(err)
	}
	after := time.Now()
	ctr.Edit(func(s *state.Status) { s.StartedAt = after.Add(time.Minute) }) // a start is noted when it has succeeded
	w, err := logs.NewWriter(h.Engine.Logs.LogDir(ctr.ID), logs.Limits{}, nil)
	if err != nil {
		t.Fatal(err)
	}

	w.Write(logs.Stdout, []byte("of the run before\n"), began.Add(-time.Second))
	w.Write(logs.Stdout, []byte("out\n"), after.Add(time.Second))
	w.Write(logs.Stderr, []byte("err\n"), after.Add(time.Second))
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
		s := h.Engine.Attacher.EndedStream(t.Context(), ctr, c.opts, nil)
		got, err := io.ReadAll(s)
		if string(got) != c.want || err != nil {
			t.Errorf("%+v: %q, %v, want %q", c.opts, got, err, c.want)
		}
		if err := s.Close(); err != nil {
			t.Error(err)
		}
	}
}

// TestAttachJustBeforeRemoval: with --rm, the log is deleted as soon as the exit is recorded.
func TestAttachJustBeforeRemoval(t *testing.T) {
	h := hosttest.New(t, memstore.New(), "a")
	ctr := h.AddContainer(t, "once")
	ctr.Spec().Config.Tty = true // the output has no frames
	dir := h.Engine.Logs.LogDir(ctr.ID)
	w, err := logs.NewWriter(dir, logs.Limits{}, nil)
	if err != nil {
		t.Fatal(err)
	}
	w.Write(logs.Stdout, []byte("first\n"), time.Now())

	recorded := make(chan struct{})
	s := h.Engine.Attacher.EndedStream(t.Context(), ctr, api.AttachOptions{Stdout: true}, recorded)
	defer s.Close()
	w.Write(logs.Stdout, []byte("last\n"), time.Now())
	if err := errors.Join(w.Close(), os.RemoveAll(dir)); err != nil {
		t.Fatal(err)
	}
	close(recorded)

	if got, err := io.ReadAll(s); string(got) != "first\nlast\n" || err != nil {
		t.Errorf("got %q, %v", got, err)
	}
}

// TestAttachDuringRemoval: the container was found, but it will never start again.
func TestAttachDuringRemoval(t *testing.T) {
	h := hosttest.New(t, memstore.New(), "a")
	ctr := h.AddContainer(t, "once")
	ctr.MarkRemoved()
	s, err := h.Engine.Attacher.ContainerAttach(t.Context(), "once", api.AttachOptions{Stream: true, Stdout: true})
	if err != nil || ctr.EarlyClients() > 0 {
		t.Fatalf("attach: %v, %d wait for the start", err, ctr.EarlyClients())
	}
	defer s.Close()
	if _, err := s.Read(make([]byte, 1)); !errors.Is(err, io.EOF) {
		t.Errorf("read: %v", err)
	}
}
