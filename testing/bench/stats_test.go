package main

import (
	"math"
	"math/rand/v2"
	"slices"
	"testing"
)

func TestMedian(t *testing.T) {
	for want, s := range map[float64]sample{0: nil, 7: {7}, 5: {9, 1}, 3: {3, 200, 1}} {
		if got := s.median(); got != want {
			t.Errorf("%v: %v, want %v", s, got, want)
		}
	}
}

func TestIntervalHasTheRanksOfTheSignTest(t *testing.T) {
	for n, want := range map[int]interval{fewRounds: {1, 6}, 9: {2, 8}, 20: {6, 15}, 100: {40, 61}, 2000: {956, 1045}} {
		var s sample
		for i := range n {
			s = append(s, float64(n-i))
		}
		if got := s.interval(); got != want {
			t.Errorf("1 to %d: %v, want %v", n, got, want)
		}
	}

	if got := make(sample, fewRounds-1).interval(); got.bounded() {
		t.Errorf("too few values have the interval %v", got)
	}
}

// The machine's speed varies by a factor of two between rounds, and one measurement in ten is disturbed on its own.
func TestIntervalCoversAKnownRatioAsOftenAsItClaims(t *testing.T) {
	const ratio, trials = 0.8, 4000
	random := rand.New(rand.NewPCG(1, 2))
	noise := func() float64 {
		if random.IntN(10) == 0 {
			return random.Float64()
		}
		return math.Exp(0.05 * random.NormFloat64())
	}

	for _, n := range []int{fewRounds, 20, 40} {
		var covered float64
		var widths sample
		for range trials {
			var ours, theirs sample
			for range n {
				speed := 1 + random.Float64()
				ours, theirs = append(ours, ratio*speed*noise()), append(theirs, speed*noise())
			}

			i := ours.over(theirs).interval()
			if i.low <= ratio && ratio <= i.high {
				covered += 1.0 / trials
			}
			widths = append(widths, i.high-i.low)
		}

		if covered < confidence || covered > 0.98 {
			t.Errorf("%d rounds: %.3f of the intervals cover the ratio", n, covered)
		}
		if n >= 20 && widths.median() > 0.1 {
			t.Errorf("%d rounds: intervals are %.2f wide, as if the rounds were not paired", n, widths.median())
		}
	}
}

func TestRaceKeepsRoundsTogetherAndDropsTheFirst(t *testing.T) {
	calls := 0
	round := func() (float64, error) {
		calls++
		return float64((calls - 1) / 2), nil
	}

	a, b := &timed{do: round}, &timed{do: round}
	if err := race(3, a, b); err != nil || !slices.Equal(a.took, sample{1, 2, 3}) || !slices.Equal(a.took, b.took) {
		t.Errorf("%v, %v, %v", a.took, b.took, err)
	}
}
