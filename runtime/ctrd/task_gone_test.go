package ctrd

import (
	"errors"
	"syscall"
	"testing"

	"github.com/containerd/errdefs"
	"github.com/containerd/ttrpc"
)

// A signal that races with the shim's exit yields ErrNotFound.
func TestShimGone(t *testing.T) {
	if err := shimGone(nil); err != nil {
		t.Errorf("no error: %v", err)
	}
	if err := shimGone(errors.New("kill: " + ttrpc.ErrClosed.Error())); !errdefs.IsNotFound(err) {
		t.Errorf("closed connection: %v", err)
	}
	if err := shimGone(errors.New("ttrpc: closed too early")); errdefs.IsNotFound(err) {
		t.Errorf("another error: %v", err)
	}
}

// No record can be read while a commit waits for a hung disk. Here it is missing instead.
func TestSignalAndResumeNeedNoRecord(t *testing.T) {
	h := newHost(t)
	r := h.start(t)
	id, task := create(t, r, h, busybox(t, r), TaskOptions{}, "sleep", "1000")
	if err := task.Start(t.Context()); err != nil {
		t.Fatal(err)
	}
	if err := task.Pause(t.Context()); err != nil {
		t.Fatal(err)
	}

	ctx := r.ctx(t.Context())
	record, err := r.records.Get(ctx, id)
	if err := errors.Join(err, r.records.Delete(ctx, id)); err != nil {
		t.Fatal(err)
	}
	if err := errors.Join(task.Kill(ctx, syscall.SIGCONT, false), task.Resume(ctx)); err != nil {
		t.Error(err)
	}
	if _, err := r.records.Create(ctx, record); err != nil {
		t.Fatal(err)
	}
}
