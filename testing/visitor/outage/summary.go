package outage

import (
	"fmt"
	"slices"
	"time"
)

// Distinct leaves out the outages that began during another, since one fault usually fails several targets.
func Distinct(outages []Outage) (distinct []Outage) {
	end := time.Duration(-1)
	for _, o := range outages {
		if o.First > end {
			distinct = append(distinct, o)
		}
		end = max(end, o.Last)
	}
	return distinct
}

// Summary counts outages, and gives the delays from the first failed visit to the status and to the message.
func Summary(outages []Outage) string {
	var shown, told []time.Duration
	var alreadyOpen, untellable int
	for _, o := range outages {
		if o.Shown != nil {
			shown = append(shown, o.Shown.Answered-o.First)
		}

		switch {
		case o.Told != nil && o.Told.At >= o.First:
			told = append(told, o.Told.At-o.First)
		case o.Told != nil:
			alreadyOpen++
		case o.Untellable:
			untellable++
		}
	}
	return fmt.Sprintf("outages judged: %d; in the status: %s; in a message: %s; under an open message: %d; no manager could send: %d",
		len(outages), describeDelays(shown), describeDelays(told), alreadyOpen, untellable)
}

func describeDelays(delays []time.Duration) string {
	n := len(delays)
	if n == 0 {
		return "0"
	}

	slices.Sort(delays)
	return fmt.Sprintf("%d (median %.0f s, longest %.0f s)", n, delays[n/2].Seconds(), delays[n-1].Seconds())
}
