package console

import (
	"bytes"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// TestWatched says on a terminal how far a long file is, leaves nothing there at the end, and changes nothing of what is read.
func TestWatched(t *testing.T) {
	path := filepath.Join(t.TempDir(), "archive")
	if err := os.WriteFile(path, make([]byte, 3_000_000), 0o600); err != nil {
		t.Fatal(err)
	}

	for _, terminal := range []bool{true, false} {
		f, err := os.Open(path)
		if err != nil {
			t.Fatal(err)
		}
		defer f.Close()

		var screen bytes.Buffer
		c := New(io.NopCloser(strings.NewReader("")), io.Discard, &screen)
		c.Err.SetIsTerminal(terminal)
		n, err := io.Copy(io.Discard, struct{ io.Reader }{c.WithProgress(f)})
		if n != 3_000_000 || err != nil {
			t.Errorf("%d bytes, %v", n, err)
		}

		got := screen.String()
		if terminal && (!strings.Contains(got, " of 3MB\x1b[K") || !strings.HasSuffix(got, "\r\x1b[K")) || !terminal && got != "" {
			t.Errorf("terminal %v: %q", terminal, got)
		}
	}
}
