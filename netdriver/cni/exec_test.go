package cni

import (
	"fmt"
	"log/slog"
	"strings"
	"testing"
)

// TestOutputLimit checks that a plugin cannot fill the daemon's memory with its output.
func TestOutputLimit(t *testing.T) {
	r := New(Config{Log: slog.New(slog.DiscardHandler)}).exec
	emit := func(n int) ([]byte, error) {
		return r.ExecPlugin(t.Context(), "/bin/sh", fmt.Appendf(nil, "head -c %d /dev/zero\n", n), nil)
	}

	if out, err := emit(maxOutput); err != nil || len(out) != maxOutput {
		t.Errorf("at the limit: %d bytes, %v", len(out), err)
	}
	if out, err := emit(2 * maxOutput); err == nil || !strings.Contains(err.Error(), "more than") {
		t.Errorf("above the limit: %d bytes, %v", len(out), err)
	}
}
