package certs

import (
	"cmp"
	"context"
	"reflect"
	"slices"
	"time"

	"github.com/minictl/minictl/cluster/data/keyring"
	"github.com/minictl/minictl/cmd/internal/services/object"
)

const (
	// maxJobs is the number of jobs of each kind that may use the network at the same time.
	maxJobs = 8
	// maxLocalJobs is higher, so that many new names share a dispatch and an update of the proxies.
	maxLocalJobs = 64
)

// limit returns the number of jobs of a kind that may run at the same time.
func (k jobKind) limit() int {
	if k == localJob {
		return maxLocalJobs
	}
	return maxJobs
}

// nameState is the in-memory scheduling state of one domain name.
type nameState struct {
	specID     string                 // identifies the certSpec, the desired certificate, that the next two fields apply to
	specSeenAt time.Time              // when the reconciler first saw that spec
	nextJobAt  [numJobKinds]time.Time // the earliest start of the name's next job of each kind

	cancelJob context.CancelFunc // nil unless a job is running
}

// dispatch starts the jobs that are due, up to the limit of each kind. The others wait for a later dispatch.
func (r *reconciler) dispatch(ctx context.Context) {
	for name := range r.specs {
		r.trackName(name)
	}
	for name := range r.records {
		r.trackName(name)
	}
	if len(r.names) == 0 {
		return
	}

	// Synchronize regularly: a manager's wrong clock may have been corrected.
	r.syncClock(ctx, 30*time.Second)

	jobs := r.dueJobs()
	if object.IsRehearsal(ctx, r.Store) {
		jobs = slices.DeleteFunc(jobs, func(j job) bool { return j.kind != localJob })
	}
	slices.SortFunc(jobs, func(a, b job) int {
		return cmp.Or(cmp.Compare(a.rank, b.rank), cmp.Compare(a.name, b.name))
	})
	for _, j := range jobs {
		if r.running[j.kind] < j.kind.limit() {
			r.startJob(ctx, j)
		}
	}
}

// trackName creates the nameState of a new name, and resets the nameState of a name whose spec has changed.
func (r *reconciler) trackName(name string) {
	specID := r.specs[name].id
	state := r.names[name]
	if state == nil {
		r.names[name] = &nameState{specID: specID, specSeenAt: time.Now()}
		return
	}
	if state.specID == specID {
		return
	}

	state.specID = specID
	state.specSeenAt = time.Now()
	state.nextJobAt = [numJobKinds]time.Time{}

	// A running job works for the old spec. Let it finish only if the name's routes were simply removed.
	if state.cancelJob != nil && specID != "" {
		state.cancelJob()
	}
}

// dueJobs returns a job for each name that needs one now. It stops tracking names that have no route and no record.
func (r *reconciler) dueJobs() []job {
	var accountReadyAt time.Time
	if Directory(r.config.settings) == LetsEncrypt {
		accountReadyAt = nextAccountOrder(r.records, r.ca.clock.now())
	}

	var jobs []job
	for name, state := range r.names {
		rec, isStored := r.records[name]
		rec.Name = name

		j := job{
			name:           name,
			spec:           r.specs[name],
			specSeenAt:     state.specSeenAt,
			config:         r.config,
			ca:             r.ca,
			accountReadyAt: accountReadyAt,
		}
		if r.isSealingKeyLost(rec.Sealed) {
			j.unreadableKey = rec.Sealed
		}

		if state.cancelJob != nil {
			continue // a name has one job at a time
		}
		if !isStored && !j.spec.hasRoute() {
			delete(r.names, name)
			continue
		}

		kind, isNeeded := r.nextJobKind(j, rec, state)
		if isNeeded && time.Now().After(state.nextJobAt[kind]) {
			j.kind = kind
			j.rank = jobRank(kind, rec, state)
			jobs = append(jobs, j)
		}
	}
	return jobs
}

// nextJobKind returns the kind of job that a name needs, if it needs one.
func (r *reconciler) nextJobKind(j job, rec record, state *nameState) (kind jobKind, isNeeded bool) {
	next, now := r.planJob(j, rec)

	// Even if no action is due, it takes a job to store a changed record, such as a new error message.
	hasWork := next.isDue(now) || !reflect.DeepEqual(next.record, rec)
	switch {
	case rec.needsCleanup(j.spec) && time.Now().After(state.nextJobAt[cleanupJob]):
		return cleanupJob, true
	case !j.spec.usesACME():
		return localJob, hasWork
	case hasWork:
		return orderJob, true
	case !j.spec.usesDNS && rec.Attempts.needsProbing() && time.Now().After(state.nextJobAt[probeJob]):
		return probeJob, true
	case rec.hasACMECertificate(j.spec):
		return renewalInfoJob, true
	}
	return 0, false
}

// jobRank orders the jobs of one kind. The lowest rank starts first.
func jobRank(kind jobKind, rec record, state *nameState) int {
	switch {
	case kind == probeJob:
		// Names take turns: the probe that is most overdue goes first.
		overdue := min(time.Since(state.nextJobAt[probeJob]), time.Hour)
		return -int(overdue / time.Second)
	case rec.Usage.OrderURL != "":
		return 0 // an unfinished order
	case rec.leaf != nil && rec.Attempts.Refusals == 0:
		return 1 // the renewal of a certificate that is in use
	default:
		return 2 + rec.Attempts.Refusals // new names, then names that keep failing
	}
}

// isSealingKeyLost reports whether sealed was encrypted with a key that no manager has any more, as happens when an
// external store outlives all hosts. It tries each sealing key only once.
func (r *reconciler) isSealingKeyLost(sealed []byte) bool {
	keyID, err := keyring.KeyOf(sealed)
	if _, isKnown := r.lostSealingKeys[keyID]; err == nil && !isKnown {
		_, openErr := r.Sealer.Open(sealed)
		r.lostSealingKeys[keyID] = openErr != nil
	}
	return r.lostSealingKeys[keyID]
}

// startJob runs a job in a goroutine. The main loop passes its result to finishJob.
func (r *reconciler) startJob(ctx context.Context, j job) {
	ctx, cancel := context.WithCancel(ctx)
	r.names[j.name].cancelJob = cancel
	r.running[j.kind]++

	r.jobs.Go(func() {
		delay, err := r.runJob(ctx, j)
		if err != nil {
			r.Log.Debug("cannot store a certificate's state; will retry", "name", j.name, "err", err)
			delay = time.Second
		}
		r.results <- jobResult{job: j, delay: delay}
	})
}

func (r *reconciler) finishJob(result jobResult) {
	j := result.job
	state := r.names[j.name]
	state.cancelJob()
	state.cancelJob = nil
	r.running[j.kind]--

	// If the spec changed while the job ran, work on the new spec begins without delay.
	isSameSpec := state.specID == j.spec.id && state.specSeenAt.Equal(j.specSeenAt)
	if isSameSpec {
		state.nextJobAt[j.kind] = time.Now().Add(result.delay)
	}
}
