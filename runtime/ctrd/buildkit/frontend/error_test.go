package frontend

import (
	"strings"
	"testing"

	gateway "github.com/moby/buildkit/frontend/gateway/pb"
)

func TestKilledStepNamesMemory(t *testing.T) {
	for code, want := range map[uint32]bool{1: false, 137: true} {
		if err := Error(&gateway.ExitError{ExitCode: code}); strings.Contains(err.Error(), "out of memory") != want {
			t.Errorf("exit code %d: %v", code, err)
		}
	}
}
