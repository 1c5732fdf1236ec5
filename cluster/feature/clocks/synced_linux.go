package clocks

import "golang.org/x/sys/unix"

// Synced reports whether a time service keeps the kernel's clock. Setting the clock by hand ends that.
func Synced() bool {
	state, err := unix.Adjtimex(&unix.Timex{}) // without modes it only reads
	return err == nil && state != unix.TIME_ERROR
}
