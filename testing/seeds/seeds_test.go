package seeds

import (
	"slices"
	"testing"
)

func TestRangeBeginsAtOneOrAtTheVariable(t *testing.T) {
	for value, want := range map[string][]uint64{"": {1, 2, 3}, "700": {700, 701, 702}} {
		t.Setenv(variable, value)
		if got := Range(t, 3); !slices.Equal(got, want) {
			t.Errorf("%s=%s: got %v, want %v", variable, value, got, want)
		}
	}
}
