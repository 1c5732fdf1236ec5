package subprocess

import (
	"bytes"
	"context"
	"errors"
	"io"
	"os"
	"os/exec"
	"strings"
	"testing"
	"testing/iotest"
	"time"
)

// shell returns a command whose WaitDelay expires as soon as it exits.
func shell(t *testing.T, script string) *exec.Cmd {
	cmd := exec.CommandContext(t.Context(), "sh", "-c", script)
	cmd.WaitDelay = time.Nanosecond
	return cmd
}

func openPipe(t *testing.T) (readEnd, writeEnd *os.File) {
	t.Helper()
	readEnd, writeEnd, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		readEnd.Close()
		writeEnd.Close()
	})
	return readEnd, writeEnd
}

func TestOnlyBufferedOutputIsReadAfterTheDeadline(t *testing.T) {
	readEnd, writeEnd := openPipe(t)
	if _, err := writeEnd.WriteString("the end"); err != nil {
		t.Fatal(err)
	}
	if err := readEnd.SetReadDeadline(time.Unix(1, 0)); err != nil {
		t.Fatal(err)
	}

	// Each byte goes back into the pipe, as if a descendant never stopped writing.
	refilling := io.TeeReader(&drainingReader{file: readEnd}, writeEnd)
	got, err := io.ReadAll(io.LimitReader(refilling, 100))
	if string(got) != "the end" || err != nil {
		t.Errorf("read %q, %v", got, err)
	}
}

func TestSlowConsumerGetsAllOutput(t *testing.T) {
	r, w := io.Pipe()
	cmd := shell(t, "head -c 200000 /dev/zero")
	cmd.Stdout = w
	go func() { w.CloseWithError(Run(cmd)) }()

	got, err := io.ReadAll(iotest.OneByteReader(r))
	if len(got) != 200000 || err != nil {
		t.Errorf("read %d bytes of 200000, %v", len(got), err)
	}
}

func TestDescendantThatHoldsAllPipesIsNoError(t *testing.T) {
	openUntilCleanup, _ := openPipe(t)
	var stderr bytes.Buffer
	cmd := shell(t, "exec 4<&0; cat <&3 & echo done >&2")
	cmd.ExtraFiles = []*os.File{openUntilCleanup}
	cmd.Stdin = strings.NewReader(strings.Repeat("more than a pipe holds", 100000))
	cmd.Stderr = &stderr

	if err := Run(cmd); err != nil || stderr.String() != "done\n" {
		t.Errorf("got %v, and %q on stderr", err, &stderr)
	}
}

func TestDescendantMayWriteWithinTheDelay(t *testing.T) {
	var stdout bytes.Buffer
	cmd := shell(t, "(while kill -0 $$; do :; done; echo late) & exit 3")
	cmd.Stdout = &stdout
	cmd.WaitDelay = time.Hour

	err := Run(cmd)
	if err == nil || err.Error() != "exit status 3" || stdout.String() != "late\n" {
		t.Errorf("got %v, and %q on stdout", err, &stdout)
	}
}

func TestFailedWriterStopsTheCommandAndIsReported(t *testing.T) {
	r, w := io.Pipe()
	r.CloseWithError(os.ErrDeadlineExceeded) // must not be mistaken for the end of WaitDelay
	cmd := shell(t, "yes || true")
	cmd.Stdout = w

	if err := Run(cmd); !errors.Is(err, os.ErrDeadlineExceeded) {
		t.Errorf("got %v, want the writer's error", err)
	}
}

func TestCancelledCommandDoesNotWaitForItsDescendant(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	openUntilCleanup, _ := openPipe(t)
	r, w := io.Pipe()

	// Cancelling kills only the shell, so cat keeps stdout open.
	cmd := exec.CommandContext(ctx, "sh", "-c", "cat <&3 & echo started; wait")
	cmd.WaitDelay = time.Nanosecond
	cmd.ExtraFiles = []*os.File{openUntilCleanup}
	cmd.Stdout = w
	go func() { w.CloseWithError(Run(cmd)) }()

	if _, err := io.CopyN(io.Discard, r, 1); err != nil {
		t.Fatal(err)
	}
	cancel()

	if _, err := io.Copy(io.Discard, r); err == nil || err.Error() != "signal: killed" {
		t.Errorf("got %v, want the signal", err)
	}
}
