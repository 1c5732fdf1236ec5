package restic

import (
	"fmt"
	"os"
	"os/exec"
	"runtime"

	"golang.org/x/sys/unix"
)

// startAs starts a process that sees another hostname, unless that is empty. The caller's thread must be locked.
func startAs(hostname string, process *exec.Cmd) error {
	if hostname == "" {
		return process.Start()
	}

	original, err := os.Open("/proc/thread-self/ns/uts")
	if err != nil {
		return err
	}
	defer original.Close()
	if err := unix.Unshare(unix.CLONE_NEWUTS); err != nil {
		return fmt.Errorf("create a namespace for its hostname: %w", err)
	}
	defer func() {
		if unix.Setns(int(original.Fd()), unix.CLONE_NEWUTS) != nil {
			runtime.LockOSThread() // no other goroutine must get this thread
		}
	}()

	if err := unix.Sethostname([]byte(hostname)); err != nil {
		return fmt.Errorf("set its hostname: %w", err)
	}
	return process.Start()
}
