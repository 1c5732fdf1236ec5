package certs

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/mholt/acmez/v3/acme"

	"github.com/minictl/minictl/cmd/internal/edge/dnsprovider"
)

// maxCleanupFailures is how often the removal of a TXT record is tried. With failureBackoff, that takes about a day.
const maxCleanupFailures = 30

// publishedTXT is a TXT record that may exist at a DNS provider. It is stored in the domain name's record before it is
// added, and stays there until it has been removed, so that any leader can clean up after any other.
type publishedTXT struct {
	dnsprovider.Record
	OrderURL        string // the order that needs the TXT record
	CleanupFailures int    `json:",omitempty"`
}

// dnsChallenger answers DNS-01 challenges. It leaves the removal of its TXT record to a cleanupJob.
type dnsChallenger struct {
	reconciler *reconciler
	rec        *record
	txt        dnsprovider.Record
	secret     []byte

	propagationErr error // why the leader has not seen the TXT record on all name servers
}

// attemptDNSOrder is attemptOrder with a DNS challenge.
func (r *reconciler) attemptDNSOrder(ctx context.Context, j job, sess *session, rec *record) error {
	txt, err := r.DNS.Locate(ctx, j.name, j.options)
	if err != nil {
		rec.recordSetupFailure(j.ca.clock.now(), err)
		return nil
	}
	secret, err := j.secrets.open(r.Sealer, txt.Domain.Secret)
	if err != nil {
		rec.recordSetupFailure(j.ca.clock.now(), err)
		return nil
	}

	release, err := r.DNS.Reserve(ctx, txt)
	if err != nil {
		return err
	}
	defer release()
	return r.attemptOrder(ctx, j, sess, rec, &dnsChallenger{reconciler: r, rec: rec, txt: txt, secret: secret})
}

func (*dnsChallenger) challengeType() string        { return acme.ChallengeTypeDNS01 }
func (c *dnsChallenger) prepareTime() time.Duration { return c.txt.MaxWait() }

func (c *dnsChallenger) prepare(ctx context.Context, challenge acme.Challenge) error {
	solver := &c.reconciler.DNS
	c.txt.Value = challenge.DNS01KeyAuthorization()

	isSame := func(p publishedTXT) bool { return p.Name == c.txt.Name && p.Value == c.txt.Value }
	mayExist := slices.ContainsFunc(c.rec.TXT, isSame)
	others := slices.DeleteFunc(slices.Clone(c.rec.TXT), isSame)
	c.rec.TXT = append(others, publishedTXT{Record: c.txt, OrderURL: c.rec.Usage.OrderURL})
	if err := saveRecord(ctx, c.reconciler.Store, c.rec); err != nil {
		return err
	}

	if mayExist {
		// Some providers refuse a duplicate. If the removal fails, the addition reports the cause.
		_ = solver.Remove(ctx, c.txt, c.secret)
	}
	zone, err := solver.Add(ctx, c.txt, c.secret)
	if err != nil {
		return setupError{err}
	}

	// Like a probe, the leader's view of the DNS can delay a validation, but never prevent it.
	c.propagationErr = solver.Await(ctx, c.txt, zone)
	return ctx.Err()
}

func (c *dnsChallenger) explainFailure(context.Context) {
	failure := c.rec.Attempts.ValidationFailure

	var advice string
	switch {
	case failure.Type == acme.ProblemTypeCAA:
		advice = caaAdvice(c.rec.Name)
	case c.propagationErr != nil:
		advice = fmt.Sprintf("the TXT record %s was added, but %v: check the zone's name servers, "+
			"or give them more time with ,wait=10m in --acme-dns-add", c.txt.Name, c.propagationErr)
	default:
		advice = fmt.Sprintf("the TXT record %s was added, but the CA cannot confirm it: check the domain's public NS records and "+
			"DNSSEC; if the managers see an internal DNS, add ,resolver=ADDRESS with a public one to --acme-dns-add", c.txt.Name)
	}
	c.rec.Error = failure.quoteAfter(advice)
}

// isObsolete reports whether no open order needs the TXT record.
func (rec record) isObsolete(txt publishedTXT, spec certSpec) bool {
	return !spec.usesACME() || !spec.usesDNS || txt.OrderURL != rec.Usage.OrderURL
}

func (rec record) needsCleanup(spec certSpec) bool {
	return slices.ContainsFunc(rec.TXT, func(txt publishedTXT) bool { return rec.isObsolete(txt, spec) })
}

// runCleanupJob removes the obsolete TXT records at their providers, and from rec. It returns the delay before a retry.
func (r *reconciler) runCleanupJob(ctx context.Context, j job, rec *record) (delay time.Duration) {
	var kept []publishedTXT
	for _, txt := range rec.TXT {
		if !rec.isObsolete(txt, j.spec) {
			kept = append(kept, txt)
			continue
		}
		err := r.removeTXT(ctx, j, txt.Record)
		if err == nil {
			continue
		}

		txt.CleanupFailures++
		if txt.CleanupFailures >= maxCleanupFailures {
			r.Log.Warn("a challenge's TXT record may be left; remove it by hand", "name", txt.Name, "err", err)
			continue
		}
		kept = append(kept, txt)
		delay = failureBackoff.delay(txt.CleanupFailures)
	}
	rec.TXT = kept
	return delay
}

func (r *reconciler) removeTXT(ctx context.Context, j job, txt dnsprovider.Record) error {
	// The domain may have another secret or server by now.
	if current, _ := j.options.DNSDomainOf(txt.Domain.Name); current.Provider == txt.Domain.Provider && current.Name == txt.Domain.Name {
		txt.Domain = current
	}
	secret, err := j.secrets.open(r.Sealer, txt.Domain.Secret)
	if err != nil {
		return err
	}

	release, err := r.DNS.Reserve(ctx, txt)
	if err != nil {
		return err
	}
	defer release()
	return r.DNS.Remove(ctx, txt, secret)
}
