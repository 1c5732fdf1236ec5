package volume

import (
	"cmp"
	"crypto/rand"
	"strconv"
	"strings"
)

// The identity of a volume's data has the form LINEAGE or, from the second generation on, LINEAGE+NUMBER.RANDOM. The
// number grows whenever data is put back into service while another host may still have its own version. The random
// part keeps the two identities distinct even if both hosts reach the same number.

// Lineage returns the part of an identity that all its generations share.
func Lineage(id string) string {
	lineage, _, _ := strings.Cut(id, "+")
	return lineage
}

func generation(id string) int {
	_, number, _ := strings.Cut(id, "+")
	number, _, _ = strings.Cut(number, ".")
	n, _ := strconv.Atoi(number)
	return n
}

// CompareGenerations orders the identities of one lineage.
func CompareGenerations(a, b string) int { return cmp.Compare(generation(a), generation(b)) }

// Supersedes reports whether id is a later generation of old.
func Supersedes(id, old string) bool {
	return Lineage(id) == Lineage(old) && generation(id) > generation(old)
}

// NextGeneration returns an identity that supersedes id, and every identity in others with the same lineage.
func NextGeneration(id string, others ...string) string {
	for _, other := range others {
		if Supersedes(other, id) {
			id = other
		}
	}
	return Lineage(id) + "+" + strconv.Itoa(generation(id)+1) + "." + rand.Text()[:8]
}
