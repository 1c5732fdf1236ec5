package certs

import (
	"fmt"
	"time"

	"github.com/minictl/minictl/cmd/internal/api"
)

// action is the next thing to do about a domain name's certificate.
type action int

const (
	actionNone       action = iota
	actionDelete            // delete the record of a name that is no longer served
	actionSignLeaf          // sign a certificate with the cluster's own CA
	actionLoadSecret        // copy a certificate from the user's secrets
	actionOrder             // order a certificate from the ACME server
)

// step is the result of plan.
type step struct {
	action action
	at     time.Time // when the action is due; zero means at once
	record record    // the name's record as it should be stored until then
}

func (s step) isDue(now time.Time) bool { return s.action != actionNone && !s.at.After(now) }

// planInput holds the inputs of plan that do not belong to one name.
type planInput struct {
	now            time.Time // the ACME server's time for a name that uses ACME, otherwise the managers' median time
	accountReadyAt time.Time // when the ACME account's rate limit allows another order
	secretExists   func(name string) bool
}

// plan compares a name's stored record with spec, the certificate that its routes ask for, and returns the next step.
// It has no side effects.
func plan(rec record, spec certSpec, in planInput) step {
	rec = rec.withSpec(spec)
	switch {
	case !spec.hasRoute() && len(rec.TXT) > 0:
		return step{action: actionNone, record: rec} // the TXT records would be forgotten
	case !spec.hasRoute():
		return step{action: actionDelete, at: deletionTime(rec, in), record: rec}
	case spec.issuer == api.IssuerACME:
		return planACME(rec, spec, in)
	default:
		return planLocal(rec, spec, in.now)
	}
}

// deletionTime returns when to delete the record of a name that has no route. The record stays while its certificate
// is valid or its history counts against a rate limit, so that removing and adding a route causes no extra orders.
func deletionTime(rec record, in planInput) time.Time {
	at := rec.Usage.RetryAfter
	for _, orderedAt := range rec.Usage.Ordered {
		at = later(at, orderedAt.Add(orderWindow))
	}
	if rec.leaf == nil {
		return at
	}

	// A certificate that was copied from a secret is deleted together with the secret.
	if rec.Secret != "" && !in.secretExists(rec.Secret) {
		return at
	}
	return later(at, rec.leaf.NotAfter)
}

// planLocal plans a name whose certificate comes from a secret or from the cluster's CA.
func planLocal(rec record, spec certSpec, now time.Time) step {
	next := step{action: actionSignLeaf, record: rec}
	if spec.issuer == api.IssuerSecret {
		next.action = actionLoadSecret
	}

	switch {
	case rec.leaf == nil || rec.Source != spec.source:
		// The certificate is missing or from another source, so the action is due at once.
	case next.action == actionLoadSecret:
		// Loading the secret again at expiry produces the error that tells the user.
		next.at = rec.leaf.NotAfter
	case now.Before(rec.leaf.NotBefore) && isClockSet(now):
		// The certificate was signed by a clock that was ahead, and is not valid yet. Replace it at once.
	default:
		next.at = renewalTime(rec.leaf, renewalWindow{})
	}

	if !next.isDue(now) {
		next.record.Error = ""
	}
	return next
}

// planACME plans a name whose certificate comes from an ACME server.
func planACME(rec record, spec certSpec, in planInput) step {
	rec.Next = time.Time{}

	// If the operator has removed the ACME settings, a certificate from any ACME server will do until its renewal.
	isConfigured := spec.source != ""
	matchesSettings := rec.Source == spec.source && rec.Profile == spec.profile
	isAsWanted := rec.Issuer == api.IssuerACME && (matchesSettings || !isConfigured)
	hasOpenOrder := rec.Usage.OrderURL != ""

	if rec.leaf != nil && isAsWanted && !hasOpenOrder {
		if renewAt := renewalTime(rec.leaf, rec.Window); renewAt.After(in.now) {
			rec.Attempts = attemptState{SpecID: spec.id}
			rec.Error = ""
			return step{action: actionOrder, at: renewAt, record: rec}
		}
	}

	if !isConfigured {
		rec.Error = "" // the status names the missing setting, because a stored text would outlast its cause
		return step{action: actionNone, record: rec}
	}
	return planAttempt(rec, in)
}

// planAttempt plans a name that needs an ACME certificate as soon as the backoff and the CA's rate limits allow.
func planAttempt(rec record, in planInput) step {
	rec = rec.withoutFutureTimes(in.now)
	isFirstAttempt := rec.Attempts.Last.IsZero()
	at := later(rec.nextRetry(in.now), rec.Usage.RetryAfter)

	// The rate limits apply to a new order, not to finishing an open one.
	if rec.Usage.OrderURL == "" {
		at = later(at, rec.nextNameOrder(in.now))

		if in.accountReadyAt.After(later(at, in.now)) {
			if isFirstAttempt {
				rec.Error = fmt.Sprintf("it waits for its turn: Let's Encrypt takes %d orders in 3 hours", maxOrders)
			}
			// This time is not stored in rec.Next, because it moves with each order for another name.
			return step{action: actionOrder, at: in.accountReadyAt, record: rec}
		}
	}

	if at.After(in.now) {
		rec.Next = at
		if rec.Error == "" && isFirstAttempt {
			rec.Error = "it waits, to stay within the CA's rate limits"
		}
	}
	return step{action: actionOrder, at: at, record: rec}
}
