package doctor

import (
	"fmt"
	"slices"

	"github.com/minictl/minictl/cmd/internal/api"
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
	tried, size := 0, 0
	for _, w := range paths {
		if !(w.From == a && w.To == b || w.From == b && w.To == a) {
			continue
		}
		if x, bad := classify(w, hosts, paths); bad && x.kind != KindOld {
			return api.DoctorStep{What: step.What, Result: api.StepFailed, Detail: x.kind}
		} else if bad {
			return api.DoctorStep{What: step.What, Result: api.StepSkipped, Detail: w.To + " has an older minictl"}
		}
		tried++
		size = w.PathMTU
		if w.WatchError != "" {
			return api.DoctorStep{What: step.What, Result: api.StepSkipped, Detail: w.To + " cannot watch for probes: " + w.WatchError}
		}
	}

	if tried > 0 {
		step.Result, step.Detail = api.StepOK, ""
	}
	if size > 0 {
		step.Detail = fmt.Sprintf("packets of %d bytes", size)
	}
	return step
}
