//go:build !(failpoint && linux && amd64)

package failpoint

// UseClock lets a test set this process's wall clock. In this build it does nothing.
func UseClock() {}
