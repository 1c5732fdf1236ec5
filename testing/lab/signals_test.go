package lab

import (
	"os/exec"
	"os/signal"
	"syscall"
	"testing"
)

func TestChildrenDoNotInheritNohup(t *testing.T) {
	signal.Ignore(syscall.SIGHUP)
	defer signal.Reset(syscall.SIGHUP)

	catchIgnoredSignals()

	err := exec.CommandContext(t.Context(), "sh", "-c", "kill -HUP $$").Run()
	if err == nil || err.Error() != "signal: hangup" {
		t.Errorf("the child ended with %v, want signal: hangup", err)
	}
}
