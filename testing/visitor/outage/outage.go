// Package outage judges a cluster by what an outside client got. Once the client has failed for a while, no status may be green,
// and a message must follow. The package is pure; package visitor collects the history.
package outage

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"time"
)

// Limits are what the cluster is allowed.
type Limits struct {
	Failure  time.Duration // a client that has failed for this long has an outage
	Message  time.Duration // from then until a message arrives
	Recovery time.Duration // how long before the client's last failure the status may turn green again
}

// Promised returns the limits that the manual states.
func Promised() Limits {
	return Limits{Failure: 30 * time.Second, Message: time.Minute, Recovery: 5 * time.Second}
}

// Patient returns limits that a busy machine cannot exceed, for tests that share theirs.
func Patient() Limits {
	return Limits{Failure: 3 * time.Minute, Message: 3 * time.Minute, Recovery: time.Minute}
}

// History is what was observed. Times count from the start of the run, and each list is in order, Visits for each target.
type History struct {
	Visits   []Visit
	Statuses []Status
	Messages []Message
	Mute     []time.Duration // moments at which no manager's daemon ran and reached the receiver
}

// Visit is one request of the client.
type Visit struct {
	At     time.Duration // when it began
	Target string        // a service, and the host through which it was asked
	Failed bool          // not if the operator has stopped the service, or taken the host out of use
}

// Status is one manager's answer to cluster status.
type Status struct {
	Asked, Answered time.Duration
	Host            string
	Green           bool
}

// Message is a notification that has reached the receiver.
type Message struct {
	At    time.Duration
	Title string
	Open  int // the problems that have been announced, and not yet as resolved
}

// The verdicts.
var (
	ErrGreen  = errors.New("green during an outage")
	ErrSilent = errors.New("nobody was told")
)

// Outage is a series of failed visits of one target that has lasted for Limits.Failure.
type Outage struct {
	Target      string
	First, Last time.Duration // of the failed visits

	Shown      *Status       // the first that was not green
	Green      *Status       // the first that was green although it must not be
	Told       *Message      // precedes First if an earlier problem was still open
	Deadline   time.Duration // for the message
	Untellable bool          // at some moment before the deadline, no manager could send one
}

// Outages returns the outages so far, the earliest first.
func (h History) Outages(limits Limits) []Outage {
	var series []Outage
	current := map[string]int{} // indexes into series, by target
	for _, v := range h.Visits {
		i, failing := current[v.Target]
		switch {
		case !v.Failed:
			delete(current, v.Target)
		case failing:
			series[i].Last = v.At
		default:
			current[v.Target] = len(series)
			series = append(series, Outage{Target: v.Target, First: v.At, Last: v.At})
		}
	}

	outages := slices.DeleteFunc(series, func(o Outage) bool { return o.Last-o.First < limits.Failure })
	for i := range outages {
		h.addStatuses(&outages[i], limits)
		h.addMessage(&outages[i], limits)
	}
	slices.SortStableFunc(outages, func(a, b Outage) int { return cmp.Compare(a.First, b.First) })
	return outages
}

func (h History) addStatuses(o *Outage, limits Limits) {
	o.Shown = first(h.Statuses, func(s Status) bool { return !s.Green && o.First <= s.Asked && s.Asked <= o.Last })
	o.Green = first(h.Statuses, func(s Status) bool {
		return s.Green && o.First+limits.Failure <= s.Asked && s.Answered <= o.Last-limits.Recovery
	})
}

// addMessage finds the message that tells of an outage. A problem is announced only once, so the last message before the outage
// counts if it has left one open. A message that is followed by the all-clear while the client still fails does not count.
func (h History) addMessage(o *Outage, limits Limits) {
	o.Deadline = o.First + limits.Failure + limits.Message
	o.Untellable = slices.ContainsFunc(h.Mute, func(at time.Duration) bool { return o.First <= at && at <= o.Deadline })

	for _, m := range h.Messages {
		isEarlyAllClear := m.Open == 0 && m.At <= o.Last-limits.Recovery
		hasOwnMessage := o.Told != nil && o.Told.At >= o.First
		switch {
		case isEarlyAllClear:
			o.Told = nil
		case m.Open > 0 && m.At <= o.Deadline && !hasOwnMessage:
			o.Told = &m
		}
	}
}

func first[T any](list []T, matches func(T) bool) *T {
	if i := slices.IndexFunc(list, matches); i >= 0 {
		return &list[i]
	}
	return nil
}

// AwaitsMessage reports whether a message is owed and has not arrived.
func (o Outage) AwaitsMessage() bool { return o.Told == nil && !o.Untellable }

// Check returns the first verdict against the cluster, or nil. A message that may still come is not missed yet.
func Check(outages []Outage, now time.Duration) error {
	for _, o := range outages {
		what := fmt.Sprintf("%s failed from %.1f to %.1f", o.Target, o.First.Seconds(), o.Last.Seconds())
		if o.Green != nil {
			return fmt.Errorf("%w: %s, and at %.1f the status of %s had no problem", ErrGreen, what, o.Green.Asked.Seconds(), o.Green.Host)
		}
		if o.AwaitsMessage() && now > o.Deadline {
			return fmt.Errorf("%w: %s, and no message came by %.1f, or it was taken back", ErrSilent, what, o.Deadline.Seconds())
		}
	}
	return nil
}
