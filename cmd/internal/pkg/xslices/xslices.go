// Package xslices has the functions on slices that the standard library lacks.
package xslices

// Filter returns a new slice with the items that match, or nil if none does.
func Filter[T any](items []T, matches func(T) bool) []T {
	var matching []T
	for _, item := range items {
		if matches(item) {
			matching = append(matching, item)
		}
	}
	return matching
}
