package certs

import (
	"context"
	"crypto/x509"
	"errors"
	"time"

	"github.com/mholt/acmez/v3/acme"
)

// renewalWindow is the period in which the CA wants a certificate to be renewed (ACME Renewal Information, RFC 9773).
// The CA moves the window into the past when it revokes the certificate.
type renewalWindow struct {
	Start  time.Time
	End    time.Time
	Chosen time.Time // the moment within the window that was picked for the renewal
}

// renewalTime returns when to replace a certificate. window is zero if the CA has suggested none.
func renewalTime(leaf *x509.Certificate, window renewalWindow) time.Time {
	lifetime := leaf.NotAfter.Sub(leaf.NotBefore)
	latest := leaf.NotAfter.Add(-lifetime / 6)

	switch {
	case window.Chosen.After(latest):
		// The CA's suggestion is dangerously close to the expiry.
		return latest
	case !window.Chosen.IsZero():
		return window.Chosen
	case lifetime < 10*day:
		// A short-lived certificate is renewed with half of its lifetime left, any other with a third.
		return leaf.NotAfter.Add(-lifetime / 2)
	default:
		return leaf.NotAfter.Add(-lifetime / 3)
	}
}

// updateRenewalWindow asks the CA when the certificate in rec should be renewed, and sets rec.Window. It returns how
// long to wait before asking again.
func (s *session) updateRenewalWindow(ctx context.Context, rec *record) time.Duration {
	info, err := s.GetRenewalInfo(ctx, rec.leaf)
	if errors.Is(err, acme.ErrUnsupported) {
		return sessionLifetime
	}
	if err != nil {
		return time.Hour
	}

	// The library picks a new random moment with each response. Keep the first while the window stays the same.
	suggested := info.SuggestedWindow
	if !suggested.Start.Equal(rec.Window.Start) || !suggested.End.Equal(rec.Window.End) {
		rec.Window = renewalWindow{Start: suggested.Start.UTC(), End: suggested.End.UTC(), Chosen: info.SelectedTime}
	}

	if info.RetryAfter == nil {
		return sessionLifetime
	}
	return min(max(time.Until(*info.RetryAfter), time.Minute), day)
}
