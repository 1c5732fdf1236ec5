package state

import (
	"regexp"
	"testing"
	"testing/cryptotest"
)

// One of 281 random IDs would begin with twelve digits.
func TestShortIDIsNeverANumber(t *testing.T) {
	cryptotest.SetGlobalRandom(t, 1)
	number := regexp.MustCompile(`^[0-9]+$`)
	for range 10_000 {
		if id := NewID(); len(id) != 64 || number.MatchString(ShortID(id)) {
			t.Fatalf("got the ID %s", id)
		}
	}
}
