// Package typo suggests corrections for mistyped names.
package typo

import (
	"math"
	"strings"
	"unicode/utf8"

	"github.com/agext/levenshtein"
)

// maxDistance is the largest edit distance that counts as a typo. Two swapped letters have that distance.
const maxDistance = 2

// Nearest returns the name closest to word, or "" if none is close. It ignores case and treats _ as -.
func Nearest(word string, names []string) string {
	// With this cost a name that has the same letters wins: "rnu" means run, not rm.
	ranking := levenshtein.NewParams().SubCost(2)

	typed := normalize(word)
	best, bestCost := "", math.MaxInt
	for _, name := range names {
		meant := normalize(name)
		extra := utf8.RuneCountInString(typed) - utf8.RuneCountInString(meant)
		if max(extra, -extra) > maxDistance || levenshtein.Distance(typed, meant, nil) > maxDistance {
			continue
		}
		if cost := levenshtein.Distance(typed, meant, ranking); cost < bestCost {
			best, bestCost = name, cost
		}
	}
	return best
}

func normalize(name string) string { return strings.ToLower(strings.ReplaceAll(name, "_", "-")) }
