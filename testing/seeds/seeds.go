// Package seeds gives random walks their seeds. They begin at 1, so that make test repeats exactly. MINICTL_SIM_SEED names another
// first seed, which make soak draws.
package seeds

import (
	"cmp"
	"os"
	"strconv"
	"testing"
)

const variable = "MINICTL_SIM_SEED"

// First returns the seed of a test's only walk, or of its first. If the test fails, its log says how to repeat it.
func First(t testing.TB) uint64 {
	t.Helper()
	seed, err := strconv.ParseUint(cmp.Or(os.Getenv(variable), "1"), 10, 64)
	if err != nil {
		t.Fatalf("%s must be a number: %v", variable, err)
	}

	t.Cleanup(func() {
		if t.Failed() {
			t.Logf("to repeat, in this package: %s=%d go test -tags no_rdt -run '^%s$'", variable, seed, t.Name())
		}
	})
	return seed
}

// Range returns count consecutive seeds, beginning with [First].
func Range(t testing.TB, count int) []uint64 {
	t.Helper()
	first := First(t)
	seeds := make([]uint64, count)
	for i := range seeds {
		seeds[i] = first + uint64(i)
	}
	return seeds
}
