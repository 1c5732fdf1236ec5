package certs

import (
	"crypto/x509"
	"fmt"
	"slices"
	"time"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/routing"
)

// action is what a name needs next.
type action int

const (
	actionNone action = iota
	actionDelete
	actionSignLeaf
	actionLoadSecret
	actionOrder
)

// Let's Encrypt's limits. It refills them bit by bit, so whoever stays within them in every window is never refused.
const (
	maxFailedValidations = 5 // failed validations of a name in an hour
	maxOrders            = 300
	orderWindow          = 3 * time.Hour // in which an account may place maxOrders
	week                 = 7 * day       // in which a name gets five certificates, and no Retry-After is longer
)

// The pauses after the first, second, and so on. The last one repeats.
var (
	// A failure, such as a lost connection, costs little.
	afterFailure = []time.Duration{2 * time.Second, 10 * time.Second, time.Minute, 5 * time.Minute, 15 * time.Minute, time.Hour}
	// These leave one of the first hour's validations for the moment when the probe begins to pass.
	afterRefusal = []time.Duration{time.Minute, 5 * time.Minute, 15 * time.Minute, 45 * time.Minute, 2 * time.Hour, 6 * time.Hour}
	// These are for certificates that follow each other faster than they age, whatever the reason.
	afterIssue = []time.Duration{time.Minute, time.Hour, 6 * time.Hour, 34 * time.Hour}
)

const (
	// abandoned is the number of refusals after which a name without a valid certificate is tried once a day. Let's Encrypt pauses a
	// name that fails more often than that for long.
	abandoned = 30
	// probePostponement is how long a probe that speaks against a name puts its first attempt off. It is short, since the probe may be wrong: a
	// router may keep port 80 for itself on its inside, a CDN may let only CAs through, and the CA may see other DNS.
	probePostponement = time.Minute
	// trustedProbes is how often a probe that begins to pass brings an attempt at once. Then it is one that flaps.
	trustedProbes = 4
)

// earliest is a time that has passed. A clock that shows less was never set.
var earliest = time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)

// step is a name's plan.
type step struct {
	record record // as it should be stored until then
	action action
	at     time.Time
}

func (s step) isDue(now time.Time) bool { return s.action != actionNone && !s.at.After(now) }

// planInput are what a plan depends on beyond its name.
type planInput struct {
	now            time.Time // by the CA's clock for a name that is ordered, else by that of most managers
	accountReadyAt time.Time // when the account may place another order
	secretExists   func(name string) bool
}

// plan says what is due for a name, and when.
func plan(r record, w certSpec, f planInput) step {
	r = r.withSpec(w)
	if w.issuer == "" {
		return step{r, actionDelete, r.keptUntil(f.secretExists)}
	}

	s := step{record: r}
	current := r.leaf != nil && r.Source == w.source
	switch w.issuer {
	case api.IssuerACME:
		return planOrder(r, w, f)

	case api.IssuerSecret:
		if s.action = actionLoadSecret; current {
			s.at = r.leaf.NotAfter // to say that it has expired
		}

	default:
		if s.action = actionSignLeaf; current && (!f.now.Before(r.leaf.NotBefore) || f.now.Before(earliest)) {
			s.at = renewalTime(r.leaf, renewalWindow{})
		}
	}

	if !s.isDue(f.now) {
		s.record.Error = ""
	}
	return s
}

// withSpec returns r without what concerns only an earlier want.
func (r record) withSpec(w certSpec) record {
	if r.Attempts.SpecID != w.id {
		r.Attempts, r.Error, r.Next = attemptState{SpecID: w.id}, "", time.Time{}
	}
	if w.issuer == api.IssuerACME && w.source != "" && w.source != r.Usage.Directory {
		r.Usage = caUsage{Directory: w.source}
	}
	if r.leaf == nil && w.issuer != "" {
		r.Issuer = w.issuer
	}
	return r
}

// keptUntil returns when a name without a route is forgotten. Until then a route that returns orders nothing, or no more than it could
// have before. The copy of a secret goes with that.
func (r record) keptUntil(isSecret func(string) bool) time.Time {
	at := r.Usage.RetryAfter
	if r.leaf != nil && (r.Secret == "" || isSecret(r.Secret)) {
		at = later(at, r.leaf.NotAfter)
	}
	for _, t := range r.Usage.Ordered {
		at = later(at, t.Add(orderWindow))
	}
	return at
}

func planOrder(r record, w certSpec, f planInput) step {
	var at time.Time
	if r.leaf != nil && r.Issuer == api.IssuerACME && (r.Source == w.source || w.source == "") && r.Usage.OrderURL == "" {
		at = renewalTime(r.leaf, r.Window)
	}

	switch r.Next = (time.Time{}); {
	case at.After(f.now):
		r.Attempts, r.Error = attemptState{SpecID: w.id}, ""
		return step{r, actionOrder, at}
	case w.source == "":
		r.Error = routing.NoAccount
		return step{record: r}
	}

	r = r.withoutFutureTimes(f.now)
	at = later(r.nextRetry(f.now), r.Usage.RetryAfter)
	if r.Usage.OrderURL == "" {
		at = later(at, r.Usage.allows(r.Attempts.ProbeRecovered, r.leaf, f.now))
		if f.accountReadyAt.After(later(at, f.now)) { // it moves with each other name's order, so it is not stored
			if r.Attempts.Last.IsZero() {
				r.Error = fmt.Sprintf("it waits for its turn: Let's Encrypt takes %d orders in 3 hours", maxOrders)
			}
			return step{r, actionOrder, f.accountReadyAt}
		}
	}

	if at.After(f.now) {
		if r.Next = at; r.Error == "" && r.Attempts.Last.IsZero() {
			r.Error = "it waits, to stay within the CA's rate limits"
		}
	}
	return step{r, actionOrder, at}
}

// renewalTime returns when a certificate is replaced: when the CA says, unless that is dangerously late, or else with a third of its life
// left. One that lasts only days keeps half.
func renewalTime(leaf *x509.Certificate, w renewalWindow) time.Time {
	life := leaf.NotAfter.Sub(leaf.NotBefore)
	switch last := leaf.NotAfter.Add(-life / 6); {
	case w.Chosen.After(last):
		return last
	case !w.Chosen.IsZero():
		return w.Chosen
	case life < 10*day:
		return leaf.NotAfter.Add(-life / 2)
	}
	return leaf.NotAfter.Add(-life / 3)
}

// withoutFutureTimes returns r without times in the future, which a wrong clock has left, and which would hold the name up until then.
func (r record) withoutFutureTimes(now time.Time) record {
	limit := func(t time.Time, ahead time.Duration) time.Time {
		if t.After(now.Add(ahead + time.Minute)) {
			return now
		}
		return t
	}

	r.Attempts.Last, r.Attempts.PostponedAt, r.Usage.RetryAfter = limit(r.Attempts.Last, 0), limit(r.Attempts.PostponedAt, 0), limit(r.Usage.RetryAfter, week)
	for _, times := range []*[]time.Time{&r.Usage.Ordered, &r.Usage.FailedValidations, &r.Usage.Issued} {
		*times = slices.Clone(*times)
		for i, t := range *times {
			(*times)[i] = limit(t, 0)
		}
	}
	return r
}

// nextRetry returns when the streak's next attempt is made.
func (r record) nextRetry(now time.Time) time.Time {
	switch s := r.Attempts; {
	case s.Failures > 0:
		return s.Last.Add(pause(afterFailure, s.Failures))
	case s.ProbeRecovered:
		return s.Last.Add(pause(afterRefusal, s.EarlyRetries+1-trustedProbes))
	case s.isPutOff():
		return s.PostponedAt.Add(probePostponement)
	case s.Refusals >= abandoned && (r.leaf == nil || now.After(r.leaf.NotAfter)):
		return s.Last.Add(day)
	default:
		return s.Last.Add(pause(afterRefusal, s.Refusals))
	}
}

// allows returns when the CA's limits for one name allow a new order. Only one that is likely to pass gets the hour's last validation.
func (l caUsage) allows(likely bool, leaf *x509.Certificate, now time.Time) time.Time {
	budget := maxFailedValidations - 1
	if likely {
		budget = maxFailedValidations
	}
	at := room(l.FailedValidations, budget, time.Hour)

	if leaf != nil && len(l.Issued) > 0 {
		life := leaf.NotAfter.Sub(leaf.NotBefore)
		n := len(since(l.Issued, now.Add(-min(life/2, week))))
		at = later(at, l.Issued[len(l.Issued)-1].Add(min(pause(afterIssue, n), life/4)))
	}
	return at
}

// nextAccountOrder returns when Let's Encrypt takes another order. It leaves room for those that running jobs have not stored yet.
func nextAccountOrder(records map[string]record, now time.Time) time.Time {
	var times []time.Time
	for _, r := range records {
		if r.Usage.Directory == LetsEncrypt {
			times = append(times, r.Usage.Ordered...)
		}
	}

	times = slices.DeleteFunc(times, now.Add(time.Minute).Before)
	slices.SortFunc(times, time.Time.Compare)
	return room(times, maxOrders-maxJobs, orderWindow)
}

// postponeFirstAttempt reports whether a probe keeps an attempt from being made now, and notes that. It can do so once in a streak.
func (r *record) postponeFirstAttempt(reach ProbeResult, now time.Time) bool {
	if !reach.predictsFailure() || !r.Attempts.Last.IsZero() || !r.Attempts.PostponedAt.IsZero() || r.Usage.OrderURL != "" {
		return false
	}
	r.Attempts.PostponedAt = now
	return true
}

// beginAttempt notes an attempt, as the failure that it remains if the leader dies.
func (r *record) beginAttempt(now time.Time) {
	s := &r.Attempts
	if s.ProbeRecovered {
		s.EarlyRetries++
	}
	s.Last, s.Failures, s.ValidationFailure, s.ProbeFailed, s.ProbeRecovered = now, s.Failures+1, validationFailure{}, false, false

	if r.Next = (time.Time{}); s.Failures > len(afterFailure) { // it is stuck
		r.Usage.OrderURL, r.Usage.OrderKey = "", nil
	}
	if r.Usage.OrderURL == "" {
		r.Usage.Ordered = append(since(r.Usage.Ordered, now.Add(-orderWindow)), now)
	}
}

// recordRefusal notes that the CA has decided against an order. invalid is set if a validation has failed.
func (r *record) recordRefusal(now time.Time, invalid validationFailure) {
	r.Attempts.Last, r.Attempts.Failures, r.Attempts.ValidationFailure = now, 0, invalid
	r.Attempts.Refusals++

	if r.Usage.OrderURL, r.Usage.OrderKey = "", nil; invalid != (validationFailure{}) {
		r.Usage.FailedValidations = append(since(r.Usage.FailedValidations, now.Add(-time.Hour)), now)
	}
}

// recordProbe notes what a probe has found.
func (r *record) recordProbe(passed bool) {
	r.Attempts.ProbeFailed = r.Attempts.ProbeFailed || !passed
	r.Attempts.ProbeRecovered = r.Attempts.ProbeFailed && passed
}

// recordIssuance notes that an order has brought a certificate.
func (r *record) recordIssuance(now time.Time) {
	r.Usage.OrderURL, r.Usage.OrderKey = "", nil
	r.Usage.Issued = append(since(r.Usage.Issued, now.Add(-week)), now)
}

// probeEvery is the pause between a name's probes: short while someone is probably at work on it.
func (r record) probeEvery(now time.Time) time.Duration {
	if r.Attempts.Refusals > 3 {
		return time.Minute
	}
	return min(max(now.Sub(later(r.Attempts.Last, r.Attempts.PostponedAt))/30, 2*time.Second), time.Minute)
}

// room returns when fewer than limit of the sorted times are within a window.
func room(times []time.Time, limit int, window time.Duration) time.Time {
	if len(times) < limit {
		return time.Time{}
	}
	return times[len(times)-limit].Add(window)
}

func pause(pauses []time.Duration, n int) time.Duration {
	if n <= 0 {
		return 0
	}
	return pauses[min(n, len(pauses))-1]
}

func since(times []time.Time, from time.Time) []time.Time {
	return slices.DeleteFunc(slices.Clone(times), from.After)
}

func later(a, b time.Time) time.Time {
	if b.After(a) {
		return b
	}
	return a
}
