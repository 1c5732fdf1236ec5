package main

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"time"
)

// hostCount is the number of managers. A worker comes after them, so an operator always types on a manager.
const hostCount = 3

// latestFault is how long after its command a fault may begin.
const latestFault = 4 * time.Second

// step is an operation, and the faults that overlap with its main command.
type step struct {
	operation string
	host      int  // where the operator types
	choice    int  // of a replica count or of another host
	compose   bool // a file is deployed with `minictl deploy`, not with `stack deploy`
	restores  bool // the copy that the status promises afterwards is restored, not only exported
	faults    []fault
}

func (s step) String() string { return fmt.Sprintf("%s on host%d %v", s.operation, s.host+1, s.faults) }

// fault is one of faultKinds, with its place and time.
type fault struct {
	kind   string
	victim victim
	after  time.Duration // the command begins; negative if the fault comes first
	lasts  time.Duration
}

func (f fault) String() string {
	return fmt.Sprintf("{%s %s after %v for %v}", f.kind, f.victim, f.after, f.lasts)
}

// victim names a host by its part in the step, since a schedule cannot know where things run.
type victim string

const (
	dataHost     victim = "data"
	otherHost    victim = "other" // the target, if the step moves the data
	leaderHost   victim = "leader"
	operatorHost victim = "operator"
)

// schedule is an endless series of steps that depends only on its seed.
type schedule struct {
	rng                *rand.Rand
	operations, faults deck
}

func newSchedule(seed uint64, only, skip []string) *schedule {
	return &schedule{rand.New(rand.NewPCG(seed, 0x70726f6f66)), newDeck(operations(), only, skip), newDeck(faultKinds(), only, skip)}
}

func (s *schedule) next() step {
	out := step{operation: s.operations.draw(s.rng), host: s.rng.IntN(hostCount), choice: s.rng.IntN(4)}
	out.compose = pick(s.rng, true, false)
	out.restores = pick(s.rng, true, false, false)
	if s.faults.isEmpty() {
		return out
	}

	for range pick(s.rng, 0, 1, 1, 1, 2, 2) {
		kind := s.faults.draw(s.rng)
		least := faultKinds()[kind].least
		out.faults = append(out.faults, fault{
			kind:   kind,
			victim: pick(s.rng, dataHost, dataHost, otherHost, leaderHost, operatorHost),
			after:  time.Duration(s.rng.IntN(5000)-5000)*time.Millisecond + latestFault,
			lasts:  least + pick[time.Duration](s.rng, 1, 2, 4, 8, 12, 25)*time.Second,
		})
	}
	return out
}

func pick[T any](rng *rand.Rand, from ...T) T { return from[rng.IntN(len(from))] }

// deck deals every name once before it repeats any, so that short runs are varied too.
type deck struct{ all, left []string }

// newDeck returns a deck of the table's names that are in only, or of all if none is, without those in skip.
func newDeck[T any](table map[string]T, only, skip []string) deck {
	all := slices.Sorted(maps.Keys(table))
	if some := slices.DeleteFunc(slices.Clone(all), func(name string) bool { return !slices.Contains(only, name) }); len(some) > 0 {
		all = some
	}
	return deck{all: slices.DeleteFunc(all, func(name string) bool { return slices.Contains(skip, name) })}
}

func (d deck) isEmpty() bool { return len(d.all) == 0 }

func (d *deck) draw(rng *rand.Rand) string {
	if len(d.left) == 0 {
		d.left = slices.Clone(d.all)
	}

	i := rng.IntN(len(d.left))
	name := d.left[i]
	d.left = slices.Delete(d.left, i, i+1)
	return name
}

func allNames() []string {
	return append(newDeck(operations(), nil, nil).all, newDeck(faultKinds(), nil, nil).all...)
}

func dailyNames() []string {
	return append(newDeck(chores(), nil, nil).all, newDeck(accidents(), nil, nil).all...)
}

func checkNames(names, known []string) error {
	for _, name := range names {
		if !slices.Contains(known, name) {
			return fmt.Errorf("no operation or fault is called %q", name)
		}
	}
	return nil
}
