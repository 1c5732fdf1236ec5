package certs

import (
	"bytes"
	"cmp"
	"context"
	"reflect"
	"time"

	"github.com/minictl/minictl/cluster/data/sanitize"
	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cmd/internal/services/object"
)

// jobKind classifies jobs. Each kind has its own concurrency limit, so that a slow CA, or probes of a thousand names
// that do not answer, cannot hold up the other kinds.
type jobKind int

const (
	localJob       jobKind = iota // any work that needs no ACME server
	orderJob                      // orders a certificate from the ACME server
	renewalInfoJob                // asks the ACME server when a certificate should be renewed
	probeJob                      // checks whether a failing name now leads to this cluster
	cleanupJob                    // removes the TXT records of DNS challenges that are over

	numJobKinds = 5
)

// minIdleDelay is the least delay after a job that has changed nothing.
const minIdleDelay = dispatchInterval / 10

// job is one piece of work on the certificate of one domain name. It runs in its own goroutine, so it carries the
// values that it needs from the reconciler's main loop.
type job struct {
	config

	name string
	kind jobKind
	rank int // jobs with a lower rank start first

	spec           certSpec  // the certificate that the name should have
	specSeenAt     time.Time // when the reconciler first saw spec
	ca             *acmeCA
	accountReadyAt time.Time // when the ACME account's rate limit allows another order
	unreadableKey  []byte    // the certificate's encrypted private key, if no manager can decrypt it
}

type jobResult struct {
	job   job
	delay time.Duration // before the name's next job of the same kind
}

// planJob calls plan for the job's name. It also returns the time that the plan is based on.
func (r *reconciler) planJob(j job, rec record) (next step, now time.Time) {
	if j.unreadableKey != nil && bytes.Equal(rec.Sealed, j.unreadableKey) {
		// A certificate is useless without its key. Clearing its source makes plan replace it.
		rec.Source = ""
	}

	now = r.clusterClock.now()
	if j.spec.usesACME() {
		now = j.ca.clock.now()
	}

	in := planInput{
		now:            now,
		accountReadyAt: j.accountReadyAt,
		secretExists:   func(name string) bool { return j.secrets[name] != nil },
	}
	return plan(rec, j.spec, in), now
}

// runJob loads the name's record, does the job, and stores the record if it has changed. It returns the delay before
// the name's next job of this kind. A failure to get a certificate is not returned, but stored in the record's Error.
func (r *reconciler) runJob(ctx context.Context, j job) (delay time.Duration, err error) {
	// The job reads the record and plans again: the main loop's copy may be behind, and its clock not yet set.
	pair, _, err := store.Get(ctx, r.Store, object.KeyCertificate+j.name, false)
	if err != nil {
		return 0, err
	}
	original := decodeRecord(j.name, pair)

	rec := original
	switch {
	case j.kind == cleanupJob:
		delay = r.runCleanupJob(ctx, j, &rec)
	case j.spec.usesACME():
		delay, err = r.runACMEJob(ctx, j, &rec)
	default:
		delay, err = r.runLocalJob(ctx, j, &rec)
	}
	if err != nil {
		return 0, err
	}
	if err := ctx.Err(); err != nil {
		return 0, err
	}

	rec.Error = sanitize.Line(rec.Error) // the message may quote the CA, and is shown on terminals
	if reflect.DeepEqual(rec, original) {
		return max(delay, minIdleDelay), nil
	}
	if err := saveRecord(ctx, r.Store, &rec); err != nil {
		return 0, err
	}

	if rec.leaf != original.leaf {
		r.Log.Info("new certificate", "name", rec.Name, "issuer", rec.leaf.Issuer.CommonName, "expires", rec.leaf.NotAfter)
	} else if rec.Error != original.Error && rec.Error != "" {
		r.Log.Warn("no new certificate", "name", rec.Name, "reason", rec.Error)
	}
	return delay, nil
}

// runLocalJob deletes a record that is no longer needed, or gives rec a certificate from the cluster's CA or a secret.
func (r *reconciler) runLocalJob(ctx context.Context, j job, rec *record) (delay time.Duration, err error) {
	r.syncClock(ctx, 10*time.Second)
	next, now := r.planJob(j, *rec)

	if next.action == actionDelete && next.isDue(now) {
		// rec stays unchanged, so that runJob does not store it again.
		return 0, deleteRecord(ctx, r.Store, rec)
	}

	*rec = next.record
	if !next.isDue(now) {
		return 0, nil
	}

	switch next.action {
	case actionSignLeaf:
		if err := r.issueFromClusterCA(ctx, rec, j.spec, now); err != nil {
			rec.Error = err.Error()
			return 5 * time.Second, nil
		}
	case actionLoadSecret:
		if err := r.loadFromSecrets(rec, j.spec, j.secrets, now); err != nil {
			rec.Error = err.Error()
			return time.Minute, nil
		}
	}
	return 0, nil
}

// runACMEJob does an orderJob, renewalInfoJob or probeJob, if the name still needs it, and leaves the outcome in rec.
func (r *reconciler) runACMEJob(ctx context.Context, j job, rec *record) (delay time.Duration, err error) {
	sess, retryDelay, sessionErr := j.ca.getSession(ctx)
	next, now := r.planJob(j, *rec)
	if sessionErr != nil {
		// Without a session, the plan may not be based on the CA's time. Store the error, but not the plan's record.
		if next.isDue(now) {
			*rec = rec.withSpec(j.spec)
			rec.Error = sessionErr.Error()
			rec.Next = time.Time{}
		}
		return retryDelay, nil
	}

	*rec = next.record
	switch {
	case j.kind == renewalInfoJob && rec.hasACMECertificate(j.spec):
		delay = sess.updateRenewalWindow(ctx, rec)

	case j.kind == probeJob && rec.Attempts.needsProbing():
		probe := r.Prober.Probe(ctx, j.name, sess.thumbprint)
		r.applyProbe(ctx, rec, probe)
		delay = rec.probeInterval(now)

	case j.kind == orderJob && next.isDue(now) && j.spec.usesDNS:
		// The CA does not ask the proxies, but doctor recognizes them by the thumbprint.
		if err := publishThumbprint(ctx, r.Store, sess.thumbprint); err != nil {
			return 0, err
		}
		if err := r.attemptDNSOrder(ctx, j, sess, rec); err != nil {
			return 0, err
		}

	case j.kind == orderJob && next.isDue(now) && r.AwaitsRecords != nil && r.AwaitsRecords(ctx, j.name):
		// The order would fail, and the CA's resolver would remember that the name does not exist.
		return dispatchInterval, nil

	case j.kind == orderJob && next.isDue(now):
		// To answer the CA's challenge, the proxies need both the name's route and the account key's thumbprint.
		if err := publishThumbprint(ctx, r.Store, sess.thumbprint); err != nil {
			return 0, err
		}
		deadline := later(j.specSeenAt, sess.thumbprintSeenAt).Add(cmp.Or(r.ProxyTimeout, defaultProxyTimeout))
		if err := r.waitForProxies(ctx, j.name, sess.thumbprint, deadline); err != nil {
			rec.Error = err.Error()
			return 2 * time.Second, nil
		}

		if err := r.attemptHTTPOrder(ctx, j, sess, rec); err != nil {
			return 0, err
		}
	}

	// Plan once more, so that the stored record shows the time of the next attempt.
	next, _ = r.planJob(j, *rec)
	*rec = next.record
	return delay, nil
}
