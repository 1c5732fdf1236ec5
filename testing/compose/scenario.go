package compose

import (
	"fmt"
	"slices"
	"strings"

	"github.com/google/shlex"
)

// scenario is a named sequence of steps.
type scenario struct {
	name   string
	steps  []step
	random bool // the steps do not say which commands fail
}

// step is one line of a scenario.
type step struct {
	verb      string
	args      []string
	event     string // the command, after those that it continues: "reboot, then up"
	continues bool
	fails     bool
	show      bool
}

// The verbs, by their arguments.
var (
	plainVerbs   = []string{"up", "restart-daemon", "reboot", "power-cut", "idle"}
	serviceVerbs = []string{"crash", "finish", "oom", "crash-loop", "slow-start", "fail-checks", "pass-checks"}
	commandVerbs = []string{"change", "compose", "docker"}
)

// parse reads a scenario.
func parse(name, text string) (scenario, error) {
	sc := scenario{name: name}
	for line := range strings.Lines(text) {
		words, err := shlex.Split(line)
		if err != nil {
			return sc, fmt.Errorf("scenario %s: %q: %w", name, line, err)
		}
		if len(words) == 0 {
			continue
		}

		var s step
		words, s.continues = cutWord(words, "then")
		words, s.fails = cutWord(words, "!")
		words, s.show = cutWord(words, "show")
		if !isCommand(words) || s.continues && len(sc.steps) == 0 {
			return sc, fmt.Errorf("scenario %s: %q is not a step", name, line)
		}

		s.verb, s.args, s.event = words[0], words[1:], strings.Join(words, " ")
		if s.continues {
			s.event = sc.steps[len(sc.steps)-1].event + ", then " + s.event
		}
		sc.steps = append(sc.steps, s)
	}
	return sc, nil
}

func cutWord(words []string, first string) (rest []string, found bool) {
	if len(words) > 0 && words[0] == first {
		return words[1:], true
	}
	return words, false
}

func isCommand(words []string) bool {
	switch {
	case len(words) == 0:
		return false
	case slices.Contains(plainVerbs, words[0]):
		return len(words) == 1
	case slices.Contains(serviceVerbs, words[0]):
		return len(words) == 2
	}
	return slices.Contains(commandVerbs, words[0]) && len(words) > 1
}
