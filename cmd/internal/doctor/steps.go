package doctor

import (
	"fmt"
	"slices"

	"github.com/minictl/minictl/cmd/internal/api"
)

// Steps say of each pair of hosts whether they reach each other both ways.
func Steps(f Facts) []api.DoctorStep {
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
			out = append(out, pair(a, b, f.Ways, hosts))
		}
	}
	return out
}

func pair(a, b string, ways []Way, hosts map[string]Host) api.DoctorStep {
	step := api.DoctorStep{What: a + " - " + b, Result: api.StepSkipped, Detail: "neither could be asked"}
	tried, carries := 0, 0
	for _, w := range ways {
		if !(w.From == a && w.To == b || w.From == b && w.To == a) {
			continue
		}
		if x, bad := judge(w, hosts, ways); bad && x.kind != KindOld {
			return api.DoctorStep{What: step.What, Result: api.StepFailed, Detail: x.kind}
		} else if bad {
			return api.DoctorStep{What: step.What, Result: api.StepSkipped, Detail: w.To + " has an older minictl"}
		}
		tried++
		carries = w.Carries
		if w.Blind != "" {
			return api.DoctorStep{What: step.What, Result: api.StepSkipped, Detail: w.To + " cannot look out for containers' packets: " + w.Blind}
		}
	}

	if tried > 0 {
		step.Result, step.Detail = api.StepOK, ""
	}
	if carries > 0 {
		step.Detail = fmt.Sprintf("packets of %d bytes", carries)
	}
	return step
}
