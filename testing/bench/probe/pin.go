package probe

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"strconv"

	"golang.org/x/sys/unix"
)

// everyCPU in place of a CPU undoes the pinning.
const everyCPU = -1

// pinProcess pins all threads to one CPU. The second pass catches threads created during the first.
func pinProcess(cpu int) error {
	for range 2 {
		threads, err := filepath.Glob("/proc/self/task/*")
		if err != nil {
			return err
		}
		for _, t := range threads {
			tid, err := strconv.Atoi(filepath.Base(t))
			if err != nil {
				return err
			}
			if err := pinThread(tid, cpu); err != nil && !errors.Is(err, unix.ESRCH) { // it has ended
				return err
			}
		}
	}
	return nil
}

// pinThread keeps a thread on one processor; 0 is the caller's.
func pinThread(tid, cpu int) error {
	var set unix.CPUSet
	set.Set(max(cpu, 0))
	if cpu == everyCPU {
		set.Fill()
	}
	if err := unix.SchedSetaffinity(tid, &set); err != nil {
		return fmt.Errorf("keep thread %d on processor %d: %w", tid, cpu, err)
	}
	return nil
}

// blocking calls do on the client's CPU with a blocking descriptor for c, which keeps Go's poller out of the
// measurement.
func blocking(c any, do func(fd int) error) error {
	f, err := c.(interface{ File() (*os.File, error) }).File()
	if err != nil {
		return err
	}
	defer f.Close()
	fd := int(f.Fd())
	if err := unix.SetNonblock(fd, false); err != nil {
		return err
	}
	return pinned(func() error { return do(fd) })
}

// pinned calls do in a thread of its own on the client's processor.
func pinned(do func() error) error {
	done := make(chan error, 1)
	go func() {
		runtime.LockOSThread() // for good: the thread ends with the goroutine
		err := pinThread(0, clientCPU())
		if err == nil {
			err = do()
		}
		done <- err
	}()
	return <-done
}

// ownCPU returns this process's CPU time in ns.
func ownCPU() int64 {
	var u unix.Rusage
	if err := unix.Getrusage(unix.RUSAGE_SELF, &u); err != nil {
		return 0
	}
	return u.Utime.Nano() + u.Stime.Nano()
}
