package main

import (
	"reflect"
	"slices"
	"testing"
)

func TestPrintedCommands(t *testing.T) {
	for output, want := range map[string][]string{
		"It stays until you run there: minictl volume rm data\n":              {"minictl volume rm data"},
		"Look for them:\n    minictl --node a ps -a\n    minictl volume ls\n": {"minictl --node a ps -a", "minictl volume ls"},
		"no such volume: run `minictl --node b volume rm data` there":         {"minictl --node b volume rm data"},
		"Routes: a.test. See minictl route ls.\n":                             {"minictl route ls"},
		"Choose one with minictl service bind db HOST\n":                      nil,
		"minictl: web has failed\n":                                           nil,
		"the minictl on host2 cannot move volumes\n":                          nil,
	} {
		if got := printedCommands(output); !slices.Equal(got, want) {
			t.Errorf("%q: got %q, want %q", output, got, want)
		}
	}
}

func TestASeedIsADailySchedule(t *testing.T) {
	steps := func(seed uint64) (out []step) {
		for s := newChoreSchedule(seed, nil, nil); len(out) < len(chores()); {
			out = append(out, s.next())
		}
		return out
	}

	if !reflect.DeepEqual(steps(1), steps(1)) {
		t.Error("one seed, two schedules")
	}
	if reflect.DeepEqual(steps(1), steps(2)) {
		t.Error("two seeds, one schedule")
	}
}
