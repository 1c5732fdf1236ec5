package stack

import (
	"maps"
	"slices"
)

// find returns a pointer to the first item that matches, or nil. The pointer points into the slice.
func find[T any](items []T, matches func(*T) bool) *T {
	for i := range items {
		if matches(&items[i]) {
			return &items[i]
		}
	}
	return nil
}

// sortedUnique returns a sorted copy of values without duplicates.
func sortedUnique(values []string) []string {
	return slices.Compact(slices.Sorted(slices.Values(values)))
}

// sortedKeysOfBoth returns the keys that are in either map, sorted.
func sortedKeysOfBoth(a, b map[string]string) []string {
	keys := slices.Collect(maps.Keys(a))
	return sortedUnique(slices.AppendSeq(keys, maps.Keys(b)))
}

// appendUnique appends the values that list does not have yet. It never writes to the array behind list.
func appendUnique(list, values []string) []string {
	for _, value := range values {
		if !slices.Contains(list, value) {
			list = append(slices.Clip(list), value)
		}
	}
	return list
}
