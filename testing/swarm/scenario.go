package swarm

import (
	"fmt"
	"slices"
	"strings"

	"github.com/google/shlex"
)

// scenario is a named sequence of steps.
type scenario struct {
	name  string
	steps []step
}

// step is one line of a scenario.
type step struct {
	text    string
	args    []string
	fails   bool
	show    bool
	host    string // that takes the command
	differs string // a row of the manual
}

// states makes `service ps` print only what is the same in every cluster.
const states = `--no-trunc --format '{{.Name}} {{.DesiredState}} {{index (split .CurrentState " ") 0}} {{.Error}}'`

// parse reads a scenario. files replaces $FILES.
func parse(name, text, files string) (scenario, error) {
	sc := scenario{name: name}
	expand := strings.NewReplacer("@", sc.prefix(), "$FILES", files, "$BRISK", brisk, "$STATES", states)

	for line := range strings.Lines(strings.ReplaceAll(text, "\\\n", "")) {
		args, err := shlex.Split(expand.Replace(line))
		if err != nil {
			return sc, fmt.Errorf("scenario %s: %q: %w", name, line, err)
		}
		if len(args) == 0 {
			continue
		}

		s := step{text: strings.TrimSpace(line), host: "host1"}
		if args[0] == "differs" && len(args) > 2 {
			s.differs, args = args[1], args[2:]
		}
		if args[0] == "on" && len(args) > 2 {
			s.host, args = args[1], args[2:]
		}
		if s.fails, s.show = args[0] == "!", args[0] == "show"; s.fails || s.show {
			args = args[1:]
		}
		if len(args) < 2 {
			return sc, fmt.Errorf("scenario %s: %q is not a step", name, line)
		}

		s.args = args
		sc.steps = append(sc.steps, s)
	}
	return sc, nil
}

func (sc scenario) prefix() string { return sc.name + "-" }

// exclusive reports whether the scenario would disturb others.
func (sc scenario) exclusive() bool { return slices.ContainsFunc(sc.steps, step.changesHost) }

func (s step) changesHost() bool {
	return !s.show && slices.Contains([]string{"node", "halt", "boot", "reboot"}, s.args[0])
}
