package overview

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/problem"
	"github.com/minictl/minictl/cmd/internal/pkg/plural"
)

// combine returns the status's own findings and those from elsewhere, with their causes. The worst come first, and those of one
// severity are in the registry's order.
func combine(own, found []api.Finding) []api.Finding {
	findings := mergeProbed(own, found)
	problem.Explain(findings)
	slices.SortStableFunc(findings, byProblem)
	problem.Sort(findings)
	return findings
}

// mergeProbed adds the findings of doctor's background probes to the status's own. Where both describe one fault, the probes' words
// replace the status's. The fault keeps its identity, so that it is not announced a second time.
func mergeProbed(own, probed []api.Finding) []api.Finding {
	merged := slices.Clone(own)
	for _, f := range probed {
		i := slices.IndexFunc(own, func(symptom api.Finding) bool { return isSameFault(symptom, f) })
		if i < 0 {
			merged = append(merged, f)
			continue
		}

		symptom := own[i]
		if symptom.Code == f.Code && symptom.Severity == f.Severity { // the probes have nothing to add
			continue
		}
		f.Code = symptom.Code
		f.Subject = symptom.Subject
		f.DownHosts = symptom.DownHosts
		f.Since = cmp.Or(symptom.Since, f.Since)
		merged[i] = f
	}
	return merged
}

// isSameFault reports whether a finding of the probes describes a symptom that the status has seen too.
func isSameFault(symptom, probed api.Finding) bool {
	switch {
	case problem.HostWarning.Is(symptom):
		return symptom.Warning.IsSameFault(probed)
	case problem.HostDown.Is(symptom): // the probes' last results may be older than the host's death
		return problem.DaemonStopped.Is(probed) && probed.Subject == symptom.Subject
	}
	return len(symptom.Hosts) > 0 && (problem.Repeats(probed, symptom) || problem.Diagnoses(probed, symptom))
}

func byProblem(a, b api.Finding) int { return problem.Compare(problem.Of(a), problem.Of(b)) }

// verdict summarises the view in one line. It counts every problem, and no note.
func verdict(v View) string {
	hosts, running := 0, 0
	for _, h := range v.Hosts {
		if !h.Witness() {
			hosts++
		}
		if h.Up() {
			running += h.Running()
		}
	}

	if words := problemWords(v.Findings, hosts); len(words) > 0 {
		return sentenceCase(strings.Join(words, ", "))
	}

	containers := plural.Count(running, "container") + " running"
	if running == 0 {
		containers = "no containers running"
	}
	if v.OnWorker() {
		return fmt.Sprintf("All is well on this worker: %d hosts up, %s here", hosts, containers)
	}
	if hosts == 1 {
		return "All is well: " + containers
	}
	return fmt.Sprintf("All is well: %d hosts up, %s", hosts, containers)
}

// problemWords counts the problems in a few words each. Problems with the same words are counted together.
func problemWords(findings []api.Finding, hosts int) (words []string) {
	var present []*problem.Problem
	countByWords := map[string]int{}
	others := 0
	for _, f := range findings {
		p := problem.Of(f)
		switch {
		case !f.IsProblem():
		case p.One == "":
			others++
		default:
			if countByWords[p.One] == 0 {
				present = append(present, p)
			}
			countByWords[p.One]++
		}
	}

	for _, p := range present {
		words = append(words, p.Count(countByWords[p.One], hosts))
	}
	switch {
	case others > 0 && len(words) > 0:
		words = append(words, plural.Count(others, "other problem"))
	case others > 0:
		words = append(words, plural.Count(others, "problem"))
	}
	return words
}
