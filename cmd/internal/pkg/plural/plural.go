// Package plural makes the words of a message agree with a number.
package plural

import "fmt"

// Count returns a number and a noun with a regular plural: "1 host" or "2 hosts".
func Count(n int, noun string) string {
	if n == 1 {
		return "1 " + noun
	}
	return fmt.Sprintf("%d %ss", n, noun)
}

// Choose returns one if there is exactly one item, and otherwise many.
func Choose[T any](items []T, one, many string) string {
	if len(items) == 1 {
		return one
	}
	return many
}
