//go:build !failpoint

// Package failpoint lets tests make a named step fail. It does nothing without the failpoint build tag.
package failpoint

// Hit marks a step that a test may break. In this build it always succeeds.
func Hit(string) error { return nil }
