// Package typo suggests corrections for mistyped names.
package typo

import "strings"

// maxDistance is the largest edit distance that counts as a typo.
const maxDistance = 2

// Nearest returns the name closest to word, or "" if none is close. It ignores case and treats _ as -.
func Nearest(word string, names []string) string {
	best, bestDistance := "", maxDistance+1
	for _, name := range names {
		if d := distance(normalize(word), normalize(name)); d < bestDistance {
			best, bestDistance = name, d
		}
	}
	return best
}

func normalize(name string) string { return strings.ToLower(strings.ReplaceAll(name, "_", "-")) }

// distance returns the restricted Damerau-Levenshtein distance: the fewest insertions, deletions, replacements and
// swaps of adjacent letters, with no letter edited twice.
func distance(a, b string) int {
	before, last, row := make([]int, len(b)+1), make([]int, len(b)+1), make([]int, len(b)+1)
	for j := range row {
		row[j] = j
	}

	for i := 1; i <= len(a); i++ {
		before, last, row = last, row, before
		row[0] = i
		for j := 1; j <= len(b); j++ {
			replace := last[j-1]
			if a[i-1] != b[j-1] {
				replace++
			}
			row[j] = min(replace, last[j]+1, row[j-1]+1)
			if i > 1 && j > 1 && a[i-1] == b[j-2] && a[i-2] == b[j-1] {
				row[j] = min(row[j], before[j-2]+1)
			}
		}
	}
	return row[len(b)]
}
