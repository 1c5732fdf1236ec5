package certs

import (
	"bytes"
	"cmp"
	"context"
	"reflect"
	"time"

	"github.com/minictl/minictl/cluster/data/sanitize"
	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/services/object"
)

// jobKind is a kind of job. Each has its own limit, so that a slow CA, or a thousand names that do not answer, hold up no other kind.
type jobKind int

const (
	localJob jobKind = iota // all that needs no CA
	orderJob
	renewalInfoJob
	probeJob

	lanes = 4
)

// job is a name's turn. A name has one at a time.
type job struct {
	name    string
	spec    certSpec
	secrets map[string]*object.Secret
	ca      *acmeCA
	room    time.Time
	since   time.Time // see progress
	lost    []byte    // the name's sealed key, if no manager can open it

	lane  jobKind
	rank  int
	pause time.Duration // before the name's next job in that lane
}

func (j job) usesCA() bool { return j.spec.issuer == api.IssuerACME && j.spec.source != "" }

func (t *reconciler) plan(j job, r record) (s step, now time.Time) {
	if j.lost != nil && bytes.Equal(r.Sealed, j.lost) {
		r.Source = ""
	}
	if now = t.clock.now(); j.usesCA() {
		now = j.ca.clock.now()
	}
	return plan(r, j.spec, planInput{now, j.room, func(name string) bool { return j.secrets[name] != nil }}), now
}

// choose sets the job's lane and rank. It reports false if the name needs none now.
func (t *reconciler) choose(j *job, r record, p *nameState) bool {
	s, now := t.plan(*j, r)
	switch {
	case !j.usesCA():
		j.lane = localJob
		if !s.isDue(now) && reflect.DeepEqual(s.record, r) {
			return false
		}
	case s.isDue(now) || !reflect.DeepEqual(s.record, r):
		j.lane = orderJob
	case r.Attempts.isWatched() && time.Now().After(p.paused[probeJob]):
		j.lane = probeJob
	case r.isFrom(j.spec):
		j.lane = renewalInfoJob
	default:
		return false
	}

	switch j.rank = 2 + r.Attempts.Refusals; {
	case r.Usage.OrderURL != "":
		j.rank = 0
	case r.leaf != nil && r.Attempts.Refusals == 0:
		j.rank = 1
	}
	if j.lane == probeJob { // in turns
		j.rank = int(max(time.Until(p.paused[probeJob]), -time.Hour) / time.Second)
	}
	return time.Now().After(p.paused[j.lane])
}

// runJob does a job. It plans again first: the loop's copy of the record may be behind, and its clock not yet set.
func (t *reconciler) runJob(ctx context.Context, j job) (pause time.Duration, err error) {
	p, _, err := store.Get(ctx, t.Store, object.KeyCertificate+j.name, false)
	if err != nil {
		return 0, err
	}

	was := decodeRecord(j.name, p)
	r := was
	if j.usesCA() {
		pause, err = t.runACMEJob(ctx, j, &r)
	} else {
		pause, err = t.runLocalJob(ctx, j, &r)
	}

	if r.Error = sanitize.Line(r.Error); err != nil || ctx.Err() != nil || reflect.DeepEqual(r, was) {
		return max(pause, tick/10), cmp.Or(err, ctx.Err())
	}
	if err := saveRecord(ctx, t.Store, &r); err != nil {
		return 0, err
	}

	if r.leaf != was.leaf {
		t.Log.Info("new certificate", "name", r.Name, "issuer", r.leaf.Issuer.CommonName, "expires", r.leaf.NotAfter)
	} else if r.Error != was.Error && r.Error != "" {
		t.Log.Warn("no new certificate", "name", r.Name, "reason", r.Error)
	}
	return pause, nil
}

func (t *reconciler) runLocalJob(ctx context.Context, j job, r *record) (pause time.Duration, err error) {
	t.syncClock(ctx, 10*time.Second)
	s, now := t.plan(j, *r)

	if s.action == actionDelete && s.isDue(now) {
		key := object.KeyCertificate + j.name
		_, err = t.Store.Txn(ctx, store.Txn{If: []store.Cond{{Key: key, Rev: r.Rev}}, Then: []store.Op{{Key: key, Delete: true}}})
		return 0, err
	}

	switch *r = s.record; {
	case !s.isDue(now):
	case s.action == actionSignLeaf:
		err, pause = t.signLeaf(ctx, r, j.spec, now), 5*time.Second
	case s.action == actionLoadSecret:
		err, pause = t.readSecret(r, j.spec, j.secrets, now), time.Minute
	}
	if err == nil {
		return 0, nil
	}

	r.Error = err.Error()
	return pause, nil
}

func (t *reconciler) runACMEJob(ctx context.Context, j job, r *record) (pause time.Duration, err error) {
	session, pause, err := j.ca.session(ctx)
	s, now := t.plan(j, *r)
	if err != nil {
		if s.isDue(now) { // the clock is not the CA's, so nothing else of the plan is kept
			*r = r.withSpec(j.spec)
			r.Error, r.Next = err.Error(), time.Time{}
		}
		return pause, nil
	}

	switch *r = s.record; {
	case j.lane == renewalInfoJob && r.isFrom(j.spec):
		pause = session.inquire(ctx, r)

	case j.lane == probeJob && r.Attempts.isWatched():
		t.applyProbe(ctx, r, t.Prober.Probe(ctx, j.name, session.thumbprint))
		pause = r.probeEvery(now)

	case j.lane == orderJob && s.isDue(now):
		if err := publish(ctx, t.Store, session.thumbprint); err != nil {
			return 0, err
		}

		deadline := later(j.since, session.since).Add(cmp.Or(t.ProxyTimeout, hostPatience))
		if err := t.waitForProxies(ctx, j.name, session.thumbprint, deadline); err != nil {
			r.Error = err.Error()
			return 2 * time.Second, nil
		}
		if err := t.attemptOrder(ctx, j, session, r); err != nil {
			return 0, err
		}
	}

	s, _ = t.plan(j, *r)
	*r = s.record
	return pause, nil
}
