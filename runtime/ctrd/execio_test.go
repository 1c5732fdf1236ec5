package ctrd

import (
	"context"
	"errors"
	"io"
	"os"
	"testing"
)

// terminalStdio returns the streams of an exec with a terminal, and the shim's end of its output.
func terminalStdio(t *testing.T) (*execStdio, *os.File) {
	t.Helper()
	s, err := newExecStdio(t.TempDir(), ExecOptions{TTY: true, Stdout: true})
	if err != nil {
		t.Fatal(err)
	}
	shim, err := os.OpenFile(s.cfg.Stdout, os.O_WRONLY, 0)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { shim.Close() })
	s.opened()
	return s, shim
}

// Output that the shim of a busy machine delivers late is not lost.
func TestLateOutput(t *testing.T) {
	t.Parallel()
	s, shim := terminalStdio(t)
	s.start()

	asked := 0
	go s.drain(t.Context(), func() error {
		if asked++; asked == shimPings {
			_, _ = shim.WriteString("late")
		}
		return nil
	})
	got, err := io.ReadAll(s.r)
	if string(got) != "late" || err != nil {
		t.Errorf("%q, %v", got, err)
	}
}

// Nor is output that the daemon of a busy machine has not read when it stops waiting for more.
func TestUnreadOutput(t *testing.T) {
	t.Parallel()
	s, shim := terminalStdio(t)
	if _, err := shim.WriteString("unread"); err != nil {
		t.Fatal(err)
	}

	s.stopWaiting()
	s.start()

	got, err := io.ReadAll(s.r)
	if string(got) != "unread" || err != nil {
		t.Errorf("%q, %v", got, err)
	}
}

// A process that goes on printing does not keep the daemon from ending.
func TestDrainEndsWithTheRuntime(t *testing.T) {
	t.Parallel()
	s, shim := terminalStdio(t)
	s.start()
	go func() { _, _ = io.Copy(io.Discard, s.r) }()
	go func() {
		for err := error(nil); err == nil; {
			_, err = shim.WriteString("more")
		}
	}()

	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	s.drain(ctx, ctx.Err)
	if _, err := s.r.Read(make([]byte, 1)); !errors.Is(err, io.EOF) {
		t.Errorf("the output has not ended: %v", err)
	}
}
