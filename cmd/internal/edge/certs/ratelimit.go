package certs

import (
	"slices"
	"time"
)

// Let's Encrypt's rate limits. It refills them gradually, so a client that stays within them in every sliding window
// is never refused.
//
// Its limit of 50 new certificates a week for a registered domain is left to its Retry-After header. Other accounts
// count against that limit too, and a sliding window would hold a name up for days where the refill takes four hours.
const (
	maxFailedValidations = 5   // for one domain name in an hour
	maxOrders            = 300 // for one account in orderWindow
	orderWindow          = 3 * time.Hour
	issuanceWindow       = week // one domain name gets five certificates in this time
)

// reissueBackoff spaces out the certificates of a name that, for whatever reason, are replaced long before they age.
var reissueBackoff = backoffSchedule{time.Minute, time.Hour, 6 * time.Hour, 34 * time.Hour}

// caUsage records how much of one ACME server's rate limits a domain name has used, and the name's open order there.
// It is stored in the name's record, and is kept when the name's routes are removed.
type caUsage struct {
	Directory string `json:",omitempty"` // the ACME server's URL

	// The times of recent events, oldest first.
	Ordered           []time.Time `json:",omitempty"`
	FailedValidations []time.Time `json:"Invalid,omitempty"`
	Issued            []time.Time `json:",omitempty"`

	// RetryAfter is the end of the wait that the server has asked for with a Retry-After header.
	RetryAfter time.Time `json:"Hold,omitzero"`

	// OrderURL identifies the unfinished order, if any. OrderKey is the encrypted private key for its certificate.
	OrderURL string `json:"Order,omitempty"`
	OrderKey []byte `json:"Sealed,omitempty"`
	// OrderProfile is the profile that was configured when that order was placed.
	OrderProfile string `json:",omitempty"`
}

// clearOrder forgets the open order, so that the next attempt places a new one.
func (u *caUsage) clearOrder() {
	u.OrderURL = ""
	u.OrderKey = nil
	u.OrderProfile = ""
}

// nextNameOrder returns when the limits for a single name allow a new order for this record's name.
func (rec record) nextNameOrder(now time.Time) time.Time {
	// Save the hour's last validation for an attempt that is likely to pass, because the leader's own check of the
	// name has begun to pass.
	allowedFailures := maxFailedValidations - 1
	if rec.Attempts.ProbeRecovered {
		allowedFailures = maxFailedValidations
	}
	at := nextAllowed(rec.Usage.FailedValidations, allowedFailures, time.Hour)

	issued := rec.Usage.Issued
	if rec.leaf == nil || len(issued) == 0 {
		return at
	}

	// Both bounds scale with the lifetime, so that the normal renewal of a short-lived certificate is not delayed.
	lifetime := rec.leaf.NotAfter.Sub(rec.leaf.NotBefore)
	recent := timesSince(issued, now.Add(-min(lifetime/2, issuanceWindow)))
	delay := min(reissueBackoff.delay(len(recent)), lifetime/4)
	return later(at, issued[len(issued)-1].Add(delay))
}

// nextAccountOrder returns when Let's Encrypt's limit for the whole account allows another order.
func nextAccountOrder(records map[string]record, now time.Time) time.Time {
	var orderTimes []time.Time
	for _, rec := range records {
		if rec.Usage.Directory == LetsEncrypt {
			orderTimes = append(orderTimes, rec.Usage.Ordered...)
		}
	}

	// A time in the future was written by a wrong clock.
	orderTimes = slices.DeleteFunc(orderTimes, func(t time.Time) bool { return t.After(now.Add(futureTolerance)) })
	slices.SortFunc(orderTimes, time.Time.Compare)

	// Leave a margin for the orders that running jobs have not stored yet.
	return nextAllowed(orderTimes, maxOrders-maxJobs, orderWindow)
}

// nextAllowed returns the time from which fewer than limit of the sorted events lie within the sliding window. It
// returns the zero time if there are fewer than limit events in all.
func nextAllowed(events []time.Time, limit int, window time.Duration) time.Time {
	if len(events) < limit {
		return time.Time{}
	}
	return events[len(events)-limit].Add(window)
}

// appendEvent returns a copy of events with now added, and without the events that have left the sliding window.
func appendEvent(events []time.Time, now time.Time, window time.Duration) []time.Time {
	return append(timesSince(events, now.Add(-window)), now)
}

// timesSince returns a copy of times without the times before from.
func timesSince(times []time.Time, from time.Time) []time.Time {
	return slices.DeleteFunc(slices.Clone(times), func(t time.Time) bool { return t.Before(from) })
}
