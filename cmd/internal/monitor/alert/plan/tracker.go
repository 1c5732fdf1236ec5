// Package plan decides when a problem has begun and ended, and which message is due. It reads no clock and does no I/O.
//
// A Tracker turns observations of the cluster into incidents in the journal. An Outbox turns the journal into one alert's
// messages. Both hold only timers, so another manager can go on from the journal alone.
package plan

import (
	"maps"
	"slices"
	"time"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/problem"
	"github.com/minictl/minictl/cmd/internal/api/untrusted"
	"github.com/minictl/minictl/cmd/internal/monitor/alert/journal"
)

// Interval is the time between two observations.
const Interval = 5 * time.Second

// DefaultGrace is how long a problem must last to become an incident. An election or a replica's restart takes less.
const DefaultGrace = 20 * time.Second

// maxPause is how long the timers are kept without an observation. A daemon in a crash loop takes the sender's role
// back at each start. The manager that substitutes in between must keep its timers, or it would never report the
// crashes.
const maxPause = time.Minute

// outlastGraces is how many grace periods a problem may continue after its cause has ended, before it is reported on
// its own. For example, a database is still starting after its host has rebooted.
const outlastGraces = 2

// How long a problem must be gone for its incident to end.
const (
	clearTime = 30 * time.Second
	// A restarted daemon has lost its probes' findings, and needs two rounds of probes to find them again.
	probedClearTime   = 90 * time.Second
	flappingClearTime = 15 * time.Minute
)

// A problem is flapping if it had already ended flapCount times in the flapWindow before its start.
const (
	flapCount  = 2
	flapWindow = time.Hour
)

// Observation is one manager's view of the cluster's problems at one moment.
type Observation struct {
	Observer   string // the manager's name
	Problems   []Problem
	Unheard    []string // the hosts that are down, or whose report is missing
	Leaderless bool
	// Partial is set if the services, routes or volumes could not be read.
	Partial bool
	// LacksReports is set if a host that is up has not answered.
	LacksReports bool
}

// Problem is a finding that is more than a note.
type Problem struct {
	api.Finding
	Identity string        // the key of its incident; ExplainedBy is such a key too
	Grace    time.Duration // replaces DefaultGrace, if it is longer
	Probed   bool          // see journal.Incident
	// Tentative is set if the cause is a host that may only have stalled. Short spells of such a problem do not add up.
	Tentative bool

	Outage  bool // see journal.Incident
	Release int  // see api.ProblemRecord
	Sites   []string
	// Reason is the finding's Cause. It is set only if Cause is known to contain no output of a container.
	Reason string
}

// shows reports whether the observation has an incident's problem.
func (o Observation) shows(incident journal.Incident) bool {
	return slices.ContainsFunc(o.Problems, func(p Problem) bool { return p.Identity == incident.Key })
}

// covers reports whether the observation would show an incident's problem, if that problem went on.
func (o Observation) covers(incident journal.Incident) bool {
	if incident.Code == problem.RouteFailing.Code && o.LacksReports {
		return false // any host may be the one that has the visitors
	}
	if len(incident.Hosts) == 0 {
		return !o.Leaderless && !o.Partial // without a leader, the observer's copy of the store may be old
	}
	return !slices.ContainsFunc(incident.Hosts, func(host string) bool { return slices.Contains(o.Unheard, host) })
}

// Tracker times the problems. The zero value is ready for use.
type Tracker struct {
	lastObserved time.Time
	timers       map[string]*timer // by the problem's key
	goneSince    map[journal.ID]time.Time
	wasGone      map[journal.ID]bool // the open incidents whose problem has been absent at some time
}

// timer measures the fraction of its grace period that a problem has used up. At 1 the problem is due.
type timer struct {
	firstSeen       time.Time
	used            float64
	usedUnexplained float64 // counts only while no other problem explains this one
	usedWorse       float64 // counts only while the problem is worse than its open incident says
	worseSince      time.Time
	wasExplained    bool
	wasTentative    bool // when it was last observed
}

// Observe returns the changes that an observation makes to the journal.
func (t *Tracker) Observe(now time.Time, j journal.Journal, o Observation) journal.Journal {
	if now.Sub(t.lastObserved) > maxPause {
		*t = Tracker{}
	}

	present := map[string]Problem{}
	for _, p := range slices.Backward(o.Problems) { // of two with the same key, the first is the worse
		if tm := t.timers[p.Identity]; tm != nil && now.Sub(tm.firstSeen) >= DefaultGrace {
			p.Tentative = false // however long the cluster waits for the host, its users must be told
		}
		present[p.Identity] = p
	}
	t.advanceTimers(now, j, present)

	changes := slices.Concat(t.begun(j, o, present), t.worsened(j, present), t.ended(now, j, o, present))
	changes = append(changes, t.paused(now, j, present, changes)...)
	version := j.NextVersion()
	for i := range changes {
		changes[i].Version = version
	}
	return journal.Journal{Incidents: changes}
}

func (t *Tracker) advanceTimers(now time.Time, j journal.Journal, present map[string]Problem) {
	// Cap the elapsed time: if this daemon was stalled, the problems may not have lasted throughout.
	elapsed := min(now.Sub(t.lastObserved), 2*Interval).Round(time.Second).Seconds()
	t.lastObserved = now

	// While a problem is absent, its timer runs backwards at half the default speed, so that an intermittent problem
	// still becomes due.
	recovery := elapsed / DefaultGrace.Seconds() / 2
	timers := map[string]*timer{}
	for key, tm := range t.timers {
		if _, isPresent := present[key]; !isPresent && tm.used >= 0 && !tm.wasTentative {
			tm.used -= recovery
			tm.usedUnexplained = max(tm.usedUnexplained-recovery, 0)
			timers[key] = tm
		}
	}

	open := openByKey(j)
	for key, p := range present {
		tm := t.timers[key]
		if tm == nil {
			timers[key] = &timer{firstSeen: now, wasExplained: wasConsequence(j, key), wasTentative: p.Tentative}
			continue
		}

		tm.wasTentative = p.Tentative
		share := elapsed / max(DefaultGrace, p.Grace, present[p.ExplainedBy].Grace).Seconds()
		tm.used = min(tm.used+share, 1)
		if tm.usedWorse == 0 {
			tm.worseSince = now
		}
		if incident, isOpen := open[key]; isOpen && t.isWorse(p, incident) {
			tm.usedWorse = min(tm.usedWorse+share, 1)
		} else {
			tm.usedWorse = max(tm.usedWorse-recovery, 0)
		}
		switch {
		case p.ExplainedBy != "":
			tm.wasExplained = true
			tm.usedUnexplained = max(tm.usedUnexplained-recovery, 0)
		case tm.wasExplained:
			tm.usedUnexplained = min(tm.usedUnexplained+share/outlastGraces, 1)
		default:
			tm.usedUnexplained = min(tm.usedUnexplained+share, 1)
		}
		timers[key] = tm
	}
	t.timers = timers
}

// isWorse reports whether a problem needs a new incident in place of its open one: the problem has become an outage,
// has a new cause, or has returned with a newer release.
func (t *Tracker) isWorse(p Problem, incident journal.Incident) bool {
	hasNewCause := p.ExplainedBy != "" && p.ExplainedBy != incident.ExplainedBy
	hasNewRelease := incident.Stack != "" && p.Release > incident.Release
	return (p.Outage && !incident.Outage) || hasNewCause || (hasNewRelease && t.wasGone[incident.ID])
}

// wasConsequence reports whether an earlier sender has recorded a problem as another's consequence.
func wasConsequence(j journal.Journal, key string) bool {
	return slices.ContainsFunc(j.Open(), func(incident journal.Incident) bool { return incident.Key == key && incident.ExplainedBy != "" })
}

// begun returns the new incidents. A consequence becomes an incident only together with its cause, or after it.
func (t *Tracker) begun(j journal.Journal, o Observation, present map[string]Problem) (incidents []journal.Incident) {
	isOpen := openKeys(j)
	isNewRootCause := func(key string, p Problem) bool { return !isOpen[key] && !p.Tentative && p.ExplainedBy == "" }

	// When one problem is due, the problems that have used half of their grace period go into the same message.
	threshold := 1.0
	for key, p := range present {
		if isNewRootCause(key, p) && t.timers[key].usedUnexplained >= 1 {
			threshold = 0.5
		}
	}

	begin := func(p Problem) {
		isOpen[p.Identity] = true
		incidents = append(incidents, newIncident(j.NextVersion(), p, t.timers[p.Identity].firstSeen, o))
	}
	for key, p := range present {
		if isNewRootCause(key, p) && t.timers[key].usedUnexplained >= threshold {
			begin(p)
		}
	}
	for key, p := range present {
		if !isOpen[key] && isOpen[p.ExplainedBy] && t.timers[key].used >= threshold {
			begin(p)
		}
	}

	// A problem that has become worse gets a new incident, so that it is reported again.
	for key, incident := range openByKey(j) {
		p, tm := present[key], t.timers[key]
		isCauseKnown := !p.Tentative && (p.ExplainedBy == "" || isOpen[p.ExplainedBy])
		if t.isWorse(p, incident) && isCauseKnown && tm.usedWorse >= threshold {
			tm.firstSeen = tm.worseSince
			tm.usedWorse = 0
			tm.usedUnexplained = 0
			incidents = append(incidents, superseded(incident, tm.worseSince))
			begin(p)
		}
	}
	return incidents
}

// superseded ends an incident without a message, because a worse one takes its place.
func superseded(incident journal.Incident, at time.Time) journal.Incident {
	incident.End = timestamp(at)
	incident.Stages = maps.Clone(incident.Stages)
	for alertID := range incident.Stages {
		incident.Stages[alertID] = journal.EndSent
	}
	return incident
}

// paused returns the open incidents whose GoneSince changes, unless they are among the other changes.
func (t *Tracker) paused(now time.Time, j journal.Journal, present map[string]Problem, changes []journal.Incident) (incidents []journal.Incident) {
	for _, incident := range j.Open() {
		_, isPresent := present[incident.Key]
		since, isGone := t.goneSince[incident.ID]
		switch {
		case slices.ContainsFunc(changes, func(changed journal.Incident) bool { return changed.ID == incident.ID }):
			continue
		case isPresent && !incident.GoneSince.IsZero():
			incident.GoneSince = time.Time{}
		case isGone && incident.GoneSince.IsZero() && now.Sub(since) > clearTime:
			incident.GoneSince = timestamp(since)
		default:
			continue
		}
		incidents = append(incidents, incident)
	}
	return incidents
}

func newIncident(number uint64, p Problem, start time.Time, o Observation) journal.Incident {
	seenFrom := ""
	if o.Leaderless {
		seenFrom = o.Observer
	}
	return journal.Incident{
		ID:            journal.ID{Number: number, Key: p.Identity},
		ProblemRecord: newRecord(p, start, seenFrom),
		ExplainedBy:   p.ExplainedBy,
		Hosts:         p.Hosts,
		Probed:        p.Probed,
		Outage:        p.Outage,
	}
}

// newRecord is the only way from a finding into a message. It leaves out Cause and Log, which may quote a container.
func newRecord(p Problem, start time.Time, seenFrom string) api.ProblemRecord {
	return api.ProblemRecord{
		Code:     p.Code,
		Subject:  untrusted.Line(p.Subject),
		Severity: p.Severity,
		Headline: untrusted.Line(p.Headline),
		Cure:     p.Cure,
		On:       p.On,
		Start:    timestamp(start),
		SeenFrom: seenFrom,
		Cause:    p.Reason,
		Stack:    untrusted.Line(p.Stack),
		Release:  p.Release,
		Sites:    p.Sites,
	}
}

// worsened returns the open incidents that have turned from a warning into an error, or have outlasted their cause.
func (t *Tracker) worsened(j journal.Journal, present map[string]Problem) (incidents []journal.Incident) {
	for _, incident := range j.Open() {
		p, isPresent := present[incident.Key]
		if !isPresent {
			continue
		}

		becameError := p.Severity == api.SeverityError && incident.Severity != api.SeverityError
		outlastedCause := incident.ExplainedBy != "" && t.timers[incident.Key].usedUnexplained >= 1
		if outlastedCause {
			incident.ExplainedBy = ""
		}
		if becameError || outlastedCause {
			incident.ProblemRecord = newRecord(p, incident.Start, incident.SeenFrom)
			incidents = append(incidents, incident)
		}
	}
	return incidents
}

// ended returns the incidents that end now. When one incident is due to end, the incidents that are almost due end too,
// so that they share a message.
func (t *Tracker) ended(now time.Time, j journal.Journal, o Observation, present map[string]Problem) (incidents []journal.Incident) {
	const almost = clearTime - 2*Interval

	goneSince := map[journal.ID]time.Time{}
	wasGone := map[journal.ID]bool{}
	isAnyDue := false
	for _, incident := range j.Open() {
		wasGone[incident.ID] = t.wasGone[incident.ID]
		if _, isPresent := present[incident.Key]; isPresent || !o.covers(incident) {
			continue
		}

		wasGone[incident.ID] = true
		since, isKnown := t.goneSince[incident.ID]
		if !isKnown {
			since = now
		}
		goneSince[incident.ID] = since
		if isAboutToBegin(incident.Stack, j, o) {
			continue // an all-clear would be wrong
		}

		remaining := timeToClear(j, incident) - now.Sub(since).Round(time.Second)
		isAnyDue = isAnyDue || remaining <= 0
		if remaining <= almost {
			incident.End = timestamp(since)
			incidents = append(incidents, incident)
		}
	}
	t.goneSince = goneSince
	t.wasGone = wasGone

	if !isAnyDue {
		return nil
	}
	return incidents
}

// isAboutToBegin reports whether a stack has an error that is still within its grace.
func isAboutToBegin(stack string, j journal.Journal, o Observation) bool {
	isOpen := openKeys(j)
	return stack != "" && slices.ContainsFunc(o.Problems, func(p Problem) bool {
		return p.Stack == stack && p.Severity == api.SeverityError && !isOpen[p.Identity]
	})
}

func openByKey(j journal.Journal) map[string]journal.Incident {
	open := map[string]journal.Incident{}
	for _, incident := range j.Open() {
		open[incident.Key] = incident
	}
	return open
}

// timeToClear returns how long an incident's problem must be absent for the incident to end.
func timeToClear(j journal.Journal, incident journal.Incident) time.Duration {
	recentEnds := 0
	for _, earlier := range j.Incidents {
		if earlier.Key == incident.Key && !earlier.IsOpen() && incident.Start.Sub(earlier.End).Abs() < flapWindow {
			recentEnds++
		}
	}

	switch {
	case recentEnds >= flapCount:
		return flappingClearTime
	case incident.Probed:
		return probedClearTime
	}
	return clearTime
}

func openKeys(j journal.Journal) map[string]bool {
	keys := map[string]bool{}
	for _, incident := range j.Open() {
		keys[incident.Key] = true
	}
	return keys
}

func timestamp(t time.Time) time.Time { return t.UTC().Truncate(time.Second) }
