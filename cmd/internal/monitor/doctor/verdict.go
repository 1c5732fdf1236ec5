package doctor

import (
	"fmt"
	"slices"
	"strings"

	"github.com/minictl/minictl/cmd/internal/api"
)

// Kinds of findings that come from the cluster's status, not from probes.
const (
	KindUnexplained    = "unexplained"     // a host is down or a tunnel is silent
	KindReplicaMissing = "replica-missing" // a service lacks a replica, or cannot replace one
	KindHostWarning    = "host-warning"    // from a host's info
	KindStatus         = "status"          // any other problem
	KindElsewhere      = "elsewhere"       // the cluster has a problem that a trace did not meet
)

// Troubled reports whether any finding is more than a note.
func Troubled(findings []api.Finding) bool { return slices.ContainsFunc(findings, isProblem) }

func isProblem(f api.Finding) bool { return f.Severity != api.SeverityNote }

// Conclude returns what doctor has found, and the problems of the cluster's status that this does not explain. Probes look for
// causes that are known, so their silence does not prove health.
func Conclude(found, problems []api.Finding, facts Facts) []api.Finding {
	out := slices.Clone(found)
	for _, p := range problems {
		same := func(f api.Finding) bool { return isProblem(f) && repeats(p, f) }
		cause := func(f api.Finding) bool { return explains(f, p) }
		switch {
		case slices.ContainsFunc(found, same), slices.ContainsFunc(slices.Concat(found, problems), cause):
		case p.Kind == KindUnexplained:
			out = append(out, admit(p, facts))
		default:
			out = append(out, p)
		}
	}

	Sort(out)
	return out
}

// repeats reports whether a problem of the status is one that doctor has found itself.
func repeats(p, f api.Finding) bool {
	if p.Kind != KindHostWarning {
		return p.Kind == f.Kind && concernsSame(p, f)
	}

	// Info's warnings have no kinds. These are the causes that it knows too; any other shows once they are cured.
	known := []string{KindFirewall, KindForwarding, KindControl, KindGossip, KindTunnel, KindTunnelDown, KindPortInUse, KindOverlap, KindPluginDown}
	return slices.Contains(known, f.Kind) && concernsSame(p, f)
}

// explains reports whether f is a cause that parts hosts, and p its effect.
func explains(f, p api.Finding) bool {
	parting := []string{
		KindStopped, KindDown, KindCut, KindControl, KindRefused, KindClone, KindClock, KindTunnel, KindTunnelDown, KindNoRelay,
		KindTranslated, KindReversePath, KindPathMTU,
	}
	effect := p.Kind == KindUnexplained || p.Kind == KindNoLeader
	return effect && slices.Contains(parting, f.Kind) && rank(f) <= rank(p) && concernsSame(p, f)
}

// concernsSame reports whether f names one of p's hosts. A problem without hosts is the whole cluster's.
func concernsSame(p, f api.Finding) bool {
	return len(p.Hosts) == 0 || slices.ContainsFunc(p.Hosts, func(name string) bool { return slices.Contains(f.Hosts, name) })
}

// admit says that a problem's cause is unknown, and passes on what the probes did see.
func admit(p api.Finding, facts Facts) api.Finding {
	p.Cause += " Doctor has not found the cause."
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
			out = append(out, api.Finding{
				Kind: KindUnexplained, Severity: api.SeverityError, Cure: "minictl cluster status",
				Cause: fmt.Sprintf("The check %s has failed. Doctor has not found the cause.", s.What),
			})
		}
	}
	return out
}

// Elsewhere sums up the cluster's problems, the worst first, for a trace that has met none of them.
func Elsewhere(findings []api.Finding) []api.Finding {
	problems := slices.DeleteFunc(slices.Clone(findings), func(f api.Finding) bool { return !isProblem(f) })
	if len(problems) == 0 {
		return nil
	}

	return []api.Finding{{
		Kind: KindElsewhere, Severity: api.SeverityWarning, Hosts: problems[0].Hosts, Cure: "minictl doctor",
		Cause: fmt.Sprintf("These checks have passed, but the cluster has %s. %s", countProblems(len(problems)), problems[0].Cause),
	}}
}

// KnownTo is the finding for problems of which a manager has told only the number.
func KnownTo(manager string, problems int) []api.Finding {
	if problems <= 0 {
		return nil
	}

	return []api.Finding{{
		Kind: KindAskManager, Severity: api.SeverityWarning, On: manager, Cure: "minictl doctor",
		Cause: fmt.Sprintf("The manager %s knows of %s that cannot be seen from this host.", manager, countProblems(problems)),
	}}
}

func countProblems(n int) string {
	if n == 1 {
		return "a problem"
	}
	return fmt.Sprintf("%d problems", n)
}
