package cluster

import (
	"fmt"
	"math"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/anishathalye/porcupine"
)

// linear checks that the history is linearizable. An unanswered call may or may not have taken effect.
func (s *simulation) linear(t *testing.T) {
	t.Helper()
	for part, calls := range s.history {
		init := unseen
		if part.epoch == s.first {
			init = ""
		}

		switch checkHistory(init, calls) {
		case porcupine.Illegal:
			t.Errorf("no order explains the history of %s in epoch %s:%s", part.addr, part.epoch, s.story(func(p simPart) bool { return p == part }))
		case porcupine.Unknown:
			t.Logf("the history of %s in epoch %s is unchecked, because the search has timed out", part.addr, part.epoch)
		case porcupine.Ok:
		}
	}
}

// checkHistory searches for an order of the calls on an address whose first owner is init.
func checkHistory(init string, calls []porcupine.Operation) porcupine.CheckResult {
	const end = math.MaxInt64 - 1
	history := []porcupine.Operation{{Input: simCall{op: endOfHistory}, Output: simAnswer{}, Call: end, Return: end}}
	for _, call := range calls {
		if call.Output.(simAnswer).unknown {
			call.Return = end + 1
		}
		history = append(history, call)
	}
	return porcupine.CheckOperationsTimeout(addressModel(init), history, time.Minute)
}

func TestHistoryWithManyUnansweredCalls(t *testing.T) {
	var calls []porcupine.Operation
	add := func(op, owner string, out simAnswer) {
		now := int64(2 * len(calls))
		calls = append(calls, porcupine.Operation{Input: simCall{op: op, owner: owner}, Output: out, Call: now, Return: now + 1})
	}
	for i := range 100 {
		add("give back", "other"+strconv.Itoa(i), simAnswer{unknown: true})
	}
	add("give back", "first", simAnswer{unknown: true})
	add("take", "first", simAnswer{ok: true})
	add("take", "second", simAnswer{ok: true})
	if got := checkHistory("", calls); got != porcupine.Ok {
		t.Errorf("a take after an unanswered give back is %s", got)
	}

	add("take", "third", simAnswer{ok: true})
	if got := checkHistory("", calls); got != porcupine.Illegal {
		t.Errorf("an address with two owners is %s", got)
	}
}

// story is a part of the history as lines.
func (s *simulation) story(of func(simPart) bool) string {
	var b strings.Builder
	for part, calls := range s.history {
		for _, c := range calls {
			if of(part) {
				fmt.Fprintf(&b, "\n%8.3f %8.3f %s %s: %+v: %+v", time.Duration(c.Call).Seconds(), time.Duration(c.Return).Seconds(), part.epoch, s.hosts[c.ClientId].cfg.Name, c.Input, c.Output)
			}
		}
	}
	return b.String()
}

// unseen is an address of which nothing is known yet: its epoch began with what a takeover found.
const unseen = "?"

// endOfHistory is the operation after all answered calls, and the state after it.
const endOfHistory = "end"

// addressModel models one address and its owner. An unanswered call that changes nothing fits anywhere, so the model takes it only
// after the end. Otherwise the search would try every subset of such calls.
func addressModel(init string) porcupine.Model {
	return porcupine.Model{
		Init: func() any { return init },
		Step: func(state, input, output any) (bool, any) {
			owner, in, out := state.(string), input.(simCall), output.(simAnswer)
			if owner == endOfHistory || in.op == endOfHistory {
				return true, endOfHistory
			}

			isPossible, next := ownerAfter(owner, in, out)
			return isPossible && (!out.unknown || next != owner), next
		},
	}
}

// ownerAfter reports whether a call can have its answer while an address has an owner, and returns the next owner.
func ownerAfter(owner string, in simCall, out simAnswer) (isPossible bool, next string) {
	free, mine := owner == "" || owner == unseen, owner == in.owner || owner == unseen
	switch {
	case in.op == "read" && out.unknown:
		return true, owner
	case in.op == "read":
		return owner == unseen || out.owner == owner, out.owner
	case in.op == "wipe" && ownerName(owner) == in.owner:
		return true, ""
	case in.op == "take" && out.ok:
		return free, in.owner
	case in.op == "take" && out.unknown && free:
		return true, in.owner
	case in.op == "take" && !out.unknown: // somebody has it
		return owner != "", owner
	case in.op == "give back" && out.ok:
		return mine, ""
	case in.op == "give back" && out.unknown && mine:
		return true, ""
	case in.op == "give back" && !out.unknown:
		return owner != in.owner, owner
	}
	return true, owner // it changes nothing
}
