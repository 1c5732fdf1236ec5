package overview

import (
	"time"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/problem"
)

// A busy host misses a report now and then. Only this many misses in a row, over at least this long, are a problem.
const (
	maxMissedReports = 3
	maxSilence       = 20 * time.Second
)

// missedReports counts the requests in a row that a live host has not answered with a report.
type missedReports struct {
	count       int
	first, last time.Time
}

func (m *missedReports) add(now time.Time) {
	if m.count == 0 {
		m.first = now
	}
	m.count++
	m.last = now
}

// isAnyReportMissing reports whether some host has not answered its last request. o.mu must be held.
func (o *Overview) isAnyReportMissing() bool {
	for _, h := range o.hosts {
		if h.Silent != "" {
			return true
		}
	}
	return false
}

// findSilentHosts finds the live hosts of which nothing is known. The verdict would otherwise say that all is well with them.
func findSilentHosts(hosts []Host, add func(api.Finding)) {
	for _, h := range hosts {
		hasLasted := h.missed.count >= maxMissedReports && h.missed.last.Sub(h.missed.first) >= maxSilence
		if h.Silent == "" || !hasLasted {
			continue
		}

		why := h.Silent
		if h.Worker {
			why = "" // a worker could word the error
		}
		add(problem.HostNotReporting.New(h.Name, api.Finding{
			Hosts: []string{h.Name},
			Cause: h.Name + " is up, but does not report its state" + because(why),
		}))
	}
}
