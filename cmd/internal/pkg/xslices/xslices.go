// Package xslices has the functions on slices that the standard library lacks.
package xslices

import "slices"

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

// Find returns a pointer to the first item that matches, or nil. The pointer points into the slice.
func Find[T any](items []T, matches func(*T) bool) *T {
	for i := range items {
		if matches(&items[i]) {
			return &items[i]
		}
	}
	return nil
}

// SortedUnique returns a sorted copy of values without duplicates.
func SortedUnique(values []string) []string {
	return slices.Compact(slices.Sorted(slices.Values(values)))
}

// AppendUnique appends the values that list does not have yet. It never writes to the array behind list.
func AppendUnique(list, values []string) []string {
	for _, value := range values {
		if !slices.Contains(list, value) {
			list = append(slices.Clip(list), value)
		}
	}
	return list
}

// Set returns a map that is true for each of the items.
func Set[T comparable](items []T) map[T]bool {
	set := make(map[T]bool, len(items))
	for _, item := range items {
		set[item] = true
	}
	return set
}
