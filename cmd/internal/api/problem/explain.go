package problem

import (
	"slices"
	"time"

	"github.com/minictl/minictl/cmd/internal/api"
)

// Cause names a problem that explains another, and how their findings must be related for that.
type Cause struct {
	Problem *Problem
	Scope   Scope
}

// Scope is a relation between the finding of a cause and that of its effect.
type Scope int

// The scopes.
const (
	Anywhere    Scope = iota // the cause affects the whole cluster
	SameHost                 // both name a common host
	SameService              // both concern one service
	SameStack                // both concern one stack, or one service
	DownHost                 // the cause's subject is among the effect's DownHosts
)

// How long before and after its likely cause an effect may be noticed. A finding outside these bounds has a cause of its own.
const (
	maxHeadStart = 2 * time.Minute
	maxDelay     = 5 * time.Minute
)

// Explain sets the ExplainedBy of each finding that follows from another. It names the start of the chain of causes.
func Explain(findings []api.Finding) {
	byCode := map[string][]api.Finding{}
	for _, f := range findings {
		byCode[f.Code] = append(byCode[f.Code], f)
	}

	for i, f := range findings {
		findings[i].ExplainedBy = ""
		for cause := directCause(f, byCode); cause != nil; cause = directCause(*cause, byCode) {
			findings[i].ExplainedBy = cause.Key()
		}
	}
}

// directCause returns the finding that explains effect, or nil. Of several occurrences it takes the newest, which tipped the balance.
func directCause(effect api.Finding, byCode map[string][]api.Finding) *api.Finding {
	for _, c := range Of(effect).ExplainedBy {
		var newest *api.Finding
		for _, cause := range byCode[c.Problem.Code] {
			explains := weight(cause) >= weight(effect) && c.Scope.relates(cause, effect)
			if explains && (newest == nil || cause.Since.After(newest.Since)) {
				newest = &cause
			}
		}
		if newest != nil {
			return newest
		}
	}
	return nil
}

func (s Scope) relates(cause, effect api.Finding) bool {
	sameService := cause.Service != "" && cause.Service == effect.Service
	sameStack := cause.Stack != "" && cause.Stack == effect.Stack

	// A common host, service or stack only makes a connection likely, so the times must fit too. A zero Since means "before this
	// daemon started", and fits only another zero.
	delay := effect.Since.Sub(cause.Since)
	beganEarlier := delay < -maxHeadStart
	beganTogether := !beganEarlier && delay <= maxDelay

	switch s {
	case DownHost:
		return slices.Contains(effect.DownHosts, cause.Subject)
	case SameHost:
		return beganTogether && shareHost(cause, effect)
	case SameService:
		return beganTogether && sameService
	case SameStack:
		return beganTogether && (sameService || sameStack)
	}
	return !beganEarlier
}

func shareHost(a, b api.Finding) bool {
	return slices.ContainsFunc(a.Hosts, func(name string) bool { return slices.Contains(b.Hosts, name) })
}

// Repeats reports whether doctor's probes have found the same as the status.
func Repeats(probed, symptom api.Finding) bool {
	return probed.IsProblem() && probed.Code == symptom.Code && covers(probed, symptom)
}

// Diagnoses reports whether a finding says what is behind a symptom that the status has seen.
func Diagnoses(f, symptom api.Finding) bool {
	return IsAny(f, Of(symptom).Diagnoses...) && weight(f) >= weight(symptom) && covers(f, symptom)
}

// covers reports whether f names one of a symptom's hosts. A symptom without hosts is the whole cluster's.
func covers(f, symptom api.Finding) bool { return len(symptom.Hosts) == 0 || shareHost(f, symptom) }
