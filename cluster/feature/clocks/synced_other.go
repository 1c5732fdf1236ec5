//go:build !linux

package clocks

// Synced is false where no daemon runs.
func Synced() bool { return false }
