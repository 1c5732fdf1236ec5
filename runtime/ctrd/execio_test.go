package ctrd

import (
	"io"
	"os"
	"testing"
)

// Output that the shim of a busy machine delivers late is not lost.
func TestLateOutput(t *testing.T) {
	t.Parallel()
	s, err := newExecStdio(t.TempDir(), ExecOptions{TTY: true, Stdout: true})
	if err != nil {
		t.Fatal(err)
	}
	shim, err := os.OpenFile(s.cfg.Stdout, os.O_WRONLY, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer shim.Close()
	s.start()
	s.opened()

	asked := 0
	go s.drain(func() error {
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
