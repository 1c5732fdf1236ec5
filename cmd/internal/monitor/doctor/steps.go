package doctor

import (
	"fmt"
	"slices"
	"strings"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/problem"
)

// Steps reports for each pair of hosts whether they reach each other in both directions.
func Steps(f Facts) []api.DoctorStep { return StepsOf(f, "") }

// StepsOf is like Steps, for the pairs that include a host. The empty name stands for any.
func StepsOf(f Facts, host string) []api.DoctorStep {
	hosts := map[string]Host{}
	var names []string
	for _, h := range f.Hosts {
		hosts[h.Name] = h
		names = append(names, h.Name)
	}
	slices.Sort(names)

	var out []api.DoctorStep
	for i, a := range names {
		for _, b := range names[i+1:] {
			if host == "" || host == a || host == b {
				out = append(out, pair(a, b, f.Paths, hosts))
			}
		}
	}
	return out
}

func pair(a, b string, paths []Path, hosts map[string]Host) api.DoctorStep {
	for _, name := range []string{a, b} {
		if kind := hosts[name].NoTunnel; kind != "" {
			return api.DoctorStep{What: a + " - " + b, Result: api.StepFailed, Detail: kind}
		}
	}

	step := api.DoctorStep{What: a + " - " + b, Result: api.StepSkipped, Detail: "neither host responded"}
	var shown Path // of the two directions, the one that loses more
	var failure string
	for _, w := range paths {
		if !(w.From == a && w.To == b || w.From == b && w.To == a) {
			continue
		}

		switch x, bad := classify(w, hosts, paths); {
		case bad && x.effect:
			failure = x.kind.Code // unless the other direction has the cause
		case bad:
			return api.DoctorStep{What: step.What, Result: api.StepFailed, Detail: x.kind.Code}
		case w.WatchError != "":
			return api.DoctorStep{What: step.What, Result: api.StepSkipped, Detail: w.To + " cannot watch for probes: " + w.WatchError}
		case w.PlainRefused:
			return api.DoctorStep{What: step.What, Result: api.StepFailed, Detail: problem.PlainTextRefused.Code}
		case w.Switching:
			return api.DoctorStep{What: step.What, Result: api.StepSkipped, Detail: "only one of them has switched to encryption"}
		case shown.From == "" || w.Measured.Loss > shown.Measured.Loss:
			shown = w
		}
	}

	switch {
	case failure != "":
		step.Result, step.Detail = api.StepFailed, failure
	case shown.From != "":
		step.Result, step.Detail = api.StepOK, shown.describe()
	}
	return step
}

// describe returns the figures of a path that works.
func (w Path) describe() string {
	var words []string
	if w.PathMTU > 0 {
		words = append(words, fmt.Sprintf("packets of %d bytes", w.PathMTU))
	}
	if w.Measured != (api.Path{}) {
		words = append(words, w.Measured.String())
	}
	return strings.Join(words, ", ")
}
