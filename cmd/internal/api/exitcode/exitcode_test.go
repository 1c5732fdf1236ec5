package exitcode

import (
	"errors"
	"fmt"
	"testing"

	"github.com/containerd/errdefs"
)

func TestStartExitCode(t *testing.T) {
	for text, want := range map[string]int{
		`exec: "x": executable file not found in $PATH`: 127, `stat /x: no such file or directory`: 127,
		`exec: "/etc": permission denied`: 126, `exec: "/etc": is a directory`: 126, "something else": 128,
	} {
		if got := Of(errors.New(text)); got != want {
			t.Errorf("%s: %d, want %d", text, got, want)
		}
	}
}

// TestNotCommand: what a plugin misses is not the container's command, and its error stays what it is.
func TestNotCommand(t *testing.T) {
	for _, text := range []string{
		"open /run/flannel/subnet.env: no such file or directory", `exec: "iptables": executable file not found in $PATH`,
		"mkdir /var/lib/cni: permission denied", "open /run: is a directory", "mkdir /run/x/y: not a directory",
	} {
		cause := fmt.Errorf("%s%w", text, errdefs.ErrUnavailable)
		if err := fmt.Errorf("join network net1: %w", NotCommand(cause)); Of(err) != 128 || !errdefs.IsUnavailable(err) {
			t.Errorf("%v: %d", err, Of(err))
		}
	}
}
