// Package traffic decides from a route's recent requests whether its visitors are served. Each proxy counts the requests in a
// Window, and a manager passes the samples of all hosts to Summarize. The package does no I/O.
package traffic

import (
	"encoding/json"
	"errors"
	"hash/crc32"
	"maps"
	"slices"
	"sync"
	"time"
)

const (
	// Interval is the time that one Sample covers.
	Interval = 5 * time.Second
	// MaxSamples is the number of intervals after which a request is forgotten.
	MaxSamples = 24
	// maxURLs is the number of failing URLs that a Sample tells apart.
	maxURLs = 8
)

// Outcome is what has become of a request.
type Outcome int

// The outcomes of a request.
const (
	Served      Outcome = iota
	ServerError         // a status of 5xx
	Unanswered          // the visitor has waited in vain
)

// URL identifies a page by a hash, so that no visitor's text leaves the proxy.
type URL uint32

// WholeSite stands in for the URL of a failure that concerns all visitors, such as that of the front page.
const WholeSite URL = 0

// HashURL returns the URL for a page's path.
func HashURL(path string) URL { return URL(max(1, crc32.ChecksumIEEE([]byte(path)))) }

// Sample counts one host's requests for one route during one Interval.
type Sample struct {
	Age        int // in intervals; 0 for the interval that is not over yet
	Requests   uint32
	Errors     uint32 `json:",omitempty"`
	Unanswered uint32 `json:",omitempty"`
	// FailuresByURL counts both kinds of failures, for the first maxURLs URLs.
	FailuresByURL map[URL]uint32 `json:",omitempty"`
}

// UnmarshalJSON rejects a sample that no Window returns. Neither proxies nor workers are trusted.
func (s *Sample) UnmarshalJSON(text []byte) error {
	type fields Sample // without this method
	if err := json.Unmarshal(text, (*fields)(s)); err != nil {
		return err
	}

	var listed int64
	for _, count := range s.FailuresByURL {
		listed += int64(count)
	}
	isInRange := s.Age >= 0 && s.Age < MaxSamples && s.Requests > 0 && len(s.FailuresByURL) <= maxURLs
	if !isInRange || listed > s.failures() || s.failures() > int64(s.Requests) {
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

// Add counts a request. url matters only for a failure.
func (w *Window) Add(now time.Time, outcome Outcome, url URL) {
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
		return
	case ServerError:
		sample.Errors++
	case Unanswered:
		sample.Unanswered++
	}

	hasRoom := len(sample.FailuresByURL) < maxURLs || sample.FailuresByURL[url] > 0
	if url != WholeSite && hasRoom {
		if sample.FailuresByURL == nil {
			sample.FailuresByURL = map[URL]uint32{}
		}
		sample.FailuresByURL[url]++
	}
}

// Samples returns copies of the samples that Summarize can need.
func (w *Window) Samples(now time.Time) []Sample {
	w.mu.Lock()
	defer w.mu.Unlock()

	w.advance(now)
	samples := slices.Clone(recent(w.samples))
	for i := range samples {
		samples[i].FailuresByURL = maps.Clone(samples[i].FailuresByURL)
	}
	return samples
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
