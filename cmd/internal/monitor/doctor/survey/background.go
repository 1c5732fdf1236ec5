package survey

import (
	"cmp"
	"context"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/minictl/minictl/cluster"
	"github.com/minictl/minictl/cluster/data/machine"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/problem"
	"github.com/minictl/minictl/cmd/internal/monitor/doctor"
	"github.com/minictl/minictl/runtime/wait"
)

// Mean intervals of the background checks: normally, and while something is wrong.
const (
	checkInterval   = 3 * time.Minute
	recheckInterval = 20 * time.Second
)

// findingsTimeout bounds the wait for the other hosts' findings.
const findingsTimeout = 300 * time.Millisecond

// glanceInterval is how often a host looks whether the next check should come sooner.
const glanceInterval = 2 * time.Second

// Run checks in the background until ctx ends. Each problem is logged once when it begins and once when it ends.
func (s *Survey) Run(ctx context.Context) {
	members := func() int { return len(s.cluster.Members()) }
	schedule(ctx, members, s.found.troubled, s.outages, func() { _, _ = s.surveyLocal(ctx) }) // it fails only when ctx ends
}

// schedule calls check from time to time. Trouble, which doctor may have found as well, brings the next check forward, and the
// end of an outage brings it on at once, so that no finding outlives its cause.
func schedule(ctx context.Context, members func() int, troubled func() bool, outages func() []string, check func()) {
	stretch := func(d time.Duration) time.Duration { return wait.Stretch(d, members()) }

	// Jitter spreads out hosts that started together.
	about := func(d time.Duration) time.Time { return time.Now().Add(stretch(d/2 + rand.N(d))) }

	var was []string
	for next, rest := about(recheckInterval), time.Duration(0); ; {
		if !wait.Sleep(ctx, glanceInterval+rest) {
			return
		}
		rest = 0

		is := outages()
		ended := slices.ContainsFunc(was, func(o string) bool { return !slices.Contains(is, o) })
		was = is

		switch {
		case time.Now().After(next), ended && troubled():
			check()
			next, rest = about(checkInterval), stretch(recheckInterval)-recheckInterval // a busy cluster has one outage after another
		case troubled() && time.Until(next) > stretch(recheckInterval)*3/2:
			next = about(recheckInterval)
		}
	}
}

// outages lists what the daemon knows to be out of order without a survey: members, tunnels, and direct paths.
func (s *Survey) outages() (out []string) {
	for _, m := range s.cluster.Members() {
		if !m.Alive() {
			out = append(out, "member "+string(m.ID))
		}
	}

	for id, p := range s.tunnels.Paths() {
		if p.Down {
			out = append(out, "tunnel "+string(id))
		}
		if p.Down || p.Relay != "" {
			out = append(out, "direct "+string(id))
		}
	}
	return out
}

// note records the result of a survey and logs what changed.
func (s *Survey) note(f doctor.Facts) {
	begun, over := s.found.record(f, s.now())
	for _, x := range begun {
		s.log.Warn("connectivity problem found", "kind", x.Code, "found", x.Cause, "help", strings.TrimSpace(x.Cure+" "+x.Advice), "on", x.On)
	}
	for _, x := range over {
		s.log.Info("connectivity problem resolved", "kind", x.Code, "found", x.Cause)
	}
}

// Findings implements clusterrouter.DoctorBackend. It merges the background results of all live hosts and sends no probes.
// A worker has only its own.
func (s *Survey) Findings(ctx context.Context) []api.Finding {
	if s.cluster.Status().Standing != machine.Host { // its probes fail for that reason alone
		return nil
	}

	self := s.cluster.Self().ID
	own := s.found.snapshot()
	surveys, since := map[cluster.NodeID]doctor.Facts{self: own.Facts}, own.Since
	claimed := map[string]time.Time{} // by workers; it dates only what no manager has found
	ctx, cancel := context.WithTimeout(ctx, s.cluster.ScaleTimeout(findingsTimeout))
	defer cancel()

	var mu sync.Mutex
	var wg sync.WaitGroup
	for _, m := range s.cluster.Members() {
		if m.ID == self || !m.Alive() || s.cluster.Self().IsWorker() {
			continue
		}

		wg.Go(func() {
			a, err := ask(ctx, s, callFound, m.ID, struct{}{})
			if err != nil {
				return
			}
			mu.Lock()
			defer mu.Unlock()
			surveys[m.ID] = s.vet(m.ID, a.Facts)

			dates := since
			if m.IsWorker() {
				dates = claimed
			}
			for key, at := range a.Since {
				if have, ok := dates[key]; !ok || at.Before(have) {
					dates[key] = at
				}
			}
		})
	}
	wg.Wait()

	out := currentFindings(join(self, surveys), func(name string) bool { return !s.member(name).Alive() })
	for i := range out {
		out[i].Since = cmp.Or(since[keyOf(out[i])], claimed[keyOf(out[i])])
	}
	return out
}

// currentFindings returns what the hosts' last surveys say of the present. Surveys are minutes apart, so one from before a daemon
// stopped or a host went down would make that host look merely blocked or cut off from some.
func currentFindings(facts doctor.Facts, isDown func(name string) bool) []api.Finding {
	facts.Paths = slices.DeleteFunc(facts.Paths, func(p doctor.Path) bool { return p.Control == doctor.Answered && isDown(p.To) })
	for i, h := range facts.Hosts {
		if isDown(h.Name) {
			facts.Hosts[i].Responded = false
		}
	}

	return slices.DeleteFunc(lasting(facts), func(f api.Finding) bool {
		return problem.HostsCut.Is(f) && slices.ContainsFunc(f.Hosts, isDown)
	})
}

func (s *Survey) serveFound(context.Context, struct{}) (confirmed, error) {
	return s.found.snapshot(), nil
}

// tracker holds a host's background results. A problem may be transient, so it counts only once two surveys in a row
// have found it.
type tracker struct {
	mu       sync.Mutex
	suspects map[string]bool // findings of the last survey, by key
	silence  bool            // some host did not answer it
	confirmed
}

// confirmed holds the last confirmed survey, in the form sent to other hosts.
type confirmed struct {
	Facts doctor.Facts         `json:"facts"`
	Since map[string]time.Time `json:"since"` // by finding
}

// record adds a survey and returns the findings that began and those that ended.
func (l *tracker) record(f doctor.Facts, now time.Time) (begun, over []api.Finding) {
	l.mu.Lock()
	defer l.mu.Unlock()

	l.silence = slices.ContainsFunc(f.Paths, func(w doctor.Path) bool { return w.Control != doctor.Answered })

	was, is := lasting(l.Facts), lasting(f)
	known, sure := l.suspects, true
	l.suspects = map[string]bool{}
	for _, x := range is {
		l.suspects[keyOf(x)] = true
		sure = sure && known[keyOf(x)]
	}
	if !sure {
		return nil, nil
	}

	since := map[string]time.Time{}
	for _, x := range is {
		key := keyOf(x)
		if at, ok := l.Since[key]; ok {
			since[key] = at
			continue
		}
		since[key] = now
		begun = append(begun, x)
	}

	for _, x := range was {
		if _, still := since[keyOf(x)]; !still {
			over = append(over, x)
		}
	}

	l.Facts, l.Since = f, since
	return begun, over
}

// troubled reports whether the last survey found anything, confirmed or not. A silent host counts: once that is back, its
// own survey and this one would add up to a cut.
func (l *tracker) troubled() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return len(l.suspects) > 0 || l.silence
}

func (l *tracker) snapshot() confirmed {
	l.mu.Lock()
	defer l.mu.Unlock()
	since := maps.Clone(l.Since)
	if since == nil {
		since = map[string]time.Time{}
	}
	return confirmed{l.Facts, since}
}

// keyOf identifies a finding across surveys. Hosts of all releases exchange these keys.
func keyOf(f api.Finding) string { return f.Code + " " + f.On }

// lasting returns the findings to track. It omits those that the daemon reports without probes, such as a host that is
// down, and the notes on packets that were stopped on purpose.
func lasting(f doctor.Facts) []api.Finding {
	return slices.DeleteFunc(doctor.Diagnose(f), func(x api.Finding) bool {
		return problem.IsAny(x, problem.HostDown, problem.NoLeader, problem.PluginDown, problem.TransitDropped, problem.MetadataRefused)
	})
}
