package doctor

import (
	"fmt"
	"slices"
	"strings"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/problem"
)

// Troubled reports whether any finding is more than a note.
func Troubled(findings []api.Finding) bool {
	return slices.ContainsFunc(findings, api.Finding.IsProblem)
}

// Conclude returns what doctor has found, and the problems of the cluster's status that this does not explain. Probes look for
// causes that are known, so their silence does not prove health.
func Conclude(found, problems []api.Finding, facts Facts) []api.Finding {
	isSymptom := func(f api.Finding) bool { return problem.Of(f).NeedsDiagnosis }
	diagnoses := slices.Concat(found, slices.DeleteFunc(slices.Clone(problems), isSymptom))

	out := slices.Clone(found)
	for _, p := range problems {
		same := func(f api.Finding) bool { return problem.Repeats(f, p) }
		cause := func(f api.Finding) bool { return problem.Diagnoses(f, p) }
		switch {
		case slices.ContainsFunc(found, same), slices.ContainsFunc(diagnoses, cause):
		case problem.Of(p).NeedsDiagnosis:
			out = append(out, admit(p, facts))
		default:
			out = append(out, p)
		}
	}

	problem.Sort(out)
	return out
}

// admit says that a problem's cause is unknown, and passes on what the probes did see.
func admit(p api.Finding, facts Facts) api.Finding {
	p.Cause += " Doctor has not found the cause."
	p.Unexplained = true
	p.On, p.Cure = "", ""
	p.Advice = fmt.Sprintf("Read the daemon's log on %s, with `journalctl -u minictl`.", list(p.Hosts))

	i := slices.IndexFunc(facts.Paths, func(w Path) bool { return w.WatchError != "" && slices.Contains(p.Hosts, w.To) })
	if i >= 0 {
		w := facts.Paths[i]
		p.Cause += fmt.Sprintf(" %s accepts connections, but did not answer %s: %s.", w.To, w.From, strings.TrimSuffix(w.WatchError, "."))
	}
	return p
}

// Failures returns a finding for each check that has failed. It is for a report that has no other.
func Failures(steps []api.DoctorStep) (out []api.Finding) {
	for _, s := range steps {
		if s.Result == api.StepFailed {
			out = append(out, problem.Unexplained.New(s.What, api.Finding{
				Cause: fmt.Sprintf("The check %s has failed. Doctor has not found the cause.", s.What),
			}))
		}
	}
	return out
}

// Elsewhere sums up the cluster's problems, the worst first, for a trace that has met none of them.
func Elsewhere(findings []api.Finding) []api.Finding {
	problems := slices.DeleteFunc(slices.Clone(findings), func(f api.Finding) bool { return !f.IsProblem() })
	if len(problems) == 0 {
		return nil
	}

	return []api.Finding{problem.Elsewhere.New("", api.Finding{
		Hosts: problems[0].Hosts,
		Cause: fmt.Sprintf("These checks have passed, but the cluster has %s. %s", countProblems(len(problems)), problems[0].Cause),
	})}
}

// KnownTo is the finding for problems of which a manager has told only the number.
func KnownTo(manager string, problems int) []api.Finding {
	if problems <= 0 {
		return nil
	}

	return []api.Finding{problem.AskManager.New("", api.Finding{
		On: manager, Cure: "minictl doctor",
		Cause: fmt.Sprintf("The manager %s knows of %s that cannot be seen from this host.", manager, countProblems(problems)),
	})}
}

func countProblems(n int) string {
	if n == 1 {
		return "a problem"
	}
	return fmt.Sprintf("%d problems", n)
}
