// Package traffic decides from a route's recent requests whether its visitors are served. Each proxy counts the requests in a
// Window, and a manager passes the samples of all hosts to Summarize. The package does no I/O.
package traffic

import (
	"encoding/json"
	"errors"
	"slices"
	"sync"
	"time"
)

const (
	// Interval is the time that one Sample covers.
	Interval = 5 * time.Second
	// MaxSamples is the number of intervals after which a request is forgotten.
	MaxSamples = 24
)

// Outcome is what has become of a request.
type Outcome int

// The outcomes of a request.
const (
	Served      Outcome = iota
	ServerError         // a status of 5xx
	Unanswered          // the visitor has waited in vain
)

// Sample counts one host's requests for one route during one Interval.
type Sample struct {
	Age        int // in intervals; 0 for the interval that is not over yet
	Requests   uint32
	Errors     uint32 `json:",omitempty"`
	Unanswered uint32 `json:",omitempty"`
}

// UnmarshalJSON rejects a sample that no Window returns. Neither proxies nor workers are trusted.
func (s *Sample) UnmarshalJSON(text []byte) error {
	type fields Sample // without this method
	if err := json.Unmarshal(text, (*fields)(s)); err != nil {
		return err
	}

	isInRange := s.Age >= 0 && s.Age < MaxSamples && s.Requests > 0
	if !isInRange || s.failures() > int64(s.Requests) {
		return errors.New("invalid sample of requests")
	}
	return nil
}

func (s Sample) failures() int64 { return int64(s.Errors) + int64(s.Unanswered) }

// Window holds the samples of one route on one host. The zero value is ready for use.
type Window struct {
	mu      sync.Mutex
	start   time.Time // of the interval with age 0
	samples []Sample  // newest first; an interval without requests has none
}

// Add counts a request.
func (w *Window) Add(now time.Time, outcome Outcome) {
	w.mu.Lock()
	defer w.mu.Unlock()

	w.advance(now)
	if len(w.samples) == 0 || w.samples[0].Age > 0 {
		w.samples = slices.Insert(w.samples, 0, Sample{})
	}
	sample := &w.samples[0]
	sample.Requests++

	switch outcome {
	case Served:
	case ServerError:
		sample.Errors++
	case Unanswered:
		sample.Unanswered++
	}
}

// Samples returns copies of the samples that Summarize can need.
func (w *Window) Samples(now time.Time) []Sample {
	w.mu.Lock()
	defer w.mu.Unlock()

	w.advance(now)
	return slices.Clone(recent(w.samples))
}

// advance ages the samples, and drops those that are too old. The caller must hold w.mu.
func (w *Window) advance(now time.Time) {
	if len(w.samples) == 0 {
		w.start = now
	}
	elapsed := now.Sub(w.start) / Interval
	if elapsed <= 0 {
		return
	}

	w.start = w.start.Add(elapsed * Interval)
	for i := range w.samples {
		w.samples[i].Age += int(elapsed)
	}
	w.samples = slices.DeleteFunc(w.samples, func(s Sample) bool { return s.Age >= MaxSamples })
}
