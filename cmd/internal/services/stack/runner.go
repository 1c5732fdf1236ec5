package stack

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"sync"
	"time"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/apierror"
	"github.com/minictl/minictl/cmd/internal/services/control"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/runtime/wait"
)

const (
	// breath is the shortest time between two looks at a stack, while its tasks keep changing.
	breath = 20 * time.Millisecond
	// insistFor is how long a step is tried while the cluster is not available for it.
	insistFor = 30 * time.Second
)

// errOvertaken ends a look at a stack whose record has changed meanwhile.
var errOvertaken = errors.New("the stack has changed meanwhile")

// rolloutRunner is one leader's work on one rollout. What it remembers beyond the store only delays a verdict if it is lost.
type rolloutRunner struct {
	*Stacks
	name, id string

	state    api.ReleaseState // that course and rollout belong to
	plan     *rolloutPlan
	rollout  *rollout
	began    time.Time
	stalled  time.Time // since when steps fail for a reason that may pass
	refused  error     // the reason why one could not begin
	warnings []string
}

// runRollout works on a rollout until ctx ends.
func (k *Stacks) runRollout(ctx context.Context, name, id string) {
	var running sync.WaitGroup
	defer running.Wait()

	changed, err := k.wakeOn(ctx, &running, object.KeyStack+name, object.KeyService, object.KeyTask, object.KeyStatus)
	if err != nil {
		k.Log.Warn("a rollout goes on slowly", "stack", name, "err", err)
	}

	p := &rolloutRunner{Stacks: k, name: name, id: id}
	for {
		if err := p.advance(ctx); err != nil && ctx.Err() == nil {
			k.Log.Debug("cannot advance a rollout; will retry", "stack", name, "err", err)
		}
		if !wait.Sleep(ctx, breath) {
			return
		}

		select {
		case <-changed:
		case <-time.After(tick):
		case <-ctx.Done():
			return
		}
	}
}

// advance looks at the stack once, and does what is due.
func (p *rolloutRunner) advance(ctx context.Context) error {
	h, err := p.loadRecord(ctx, p.name, false)
	if err != nil || !h.hasActiveRollout() || h.Rollout.ID != p.id {
		return err
	}
	if err := p.resume(ctx, h); err != nil {
		return err
	}

	s, err := p.loadState(ctx, p.name) // after the record, so that it has every service that has begun
	if err != nil {
		return err
	}

	r, before := p.rollout, *h.Rollout
	for _, v := range *phase(h.Rollout) {
		if st := r.progressOf(v.Service); st != nil {
			st.begun = v.Begun
		}
	}
	r.observe(s, time.Now())

	failure := p.failure()
	if failure == nil {
		if acted, err := p.act(ctx, s); acted {
			return p.excuse(err)
		}
	}

	p.report(ctx, s, h.Rollout)
	switch {
	case failure != nil || len(r.pending()) == 0:
		if err := p.conclude(ctx, s, h, failure); err != nil {
			return err
		}
	case reflect.DeepEqual(before, *h.Rollout):
		return nil
	}

	txn, err := h.txn()
	if err == nil {
		_, err = p.store().Txn(ctx, txn)
	}
	return err
}

// phase returns the progress of the course that a rollout is on.
func phase(r *api.StackRollout) *[]api.ServiceProgress {
	if r.State == api.ReleaseRollingBack {
		return &r.Undone
	}
	return &r.Services
}

// resume reads the course, unless it is known.
func (p *rolloutRunner) resume(ctx context.Context, h *history) error {
	if p.state == h.Rollout.State {
		return nil
	}

	pair, _, err := store.Get(ctx, p.store(), keyRolloutPlan+p.name, false)
	if err != nil {
		return err
	}
	if now, err := p.loadRecord(ctx, p.name, false); err != nil || now.Rev != h.Rev { // the course may be a later one's
		return cmp.Or(err, errOvertaken)
	}

	c, err := object.Unpack[rolloutPlan](pair.Value)
	if err != nil {
		return fmt.Errorf("read %s: %w", keyRolloutPlan+p.name, err)
	}

	*p = rolloutRunner{Stacks: p.Stacks, name: p.name, id: p.id, state: h.Rollout.State, plan: c, rollout: newRollout(c.Plan, c.EndedTasks), began: time.Now()}
	return nil
}

// failure returns what ends the course, or nil.
func (p *rolloutRunner) failure() error {
	r, limit := p.rollout, p.plan.Timeout
	if err := r.fatalError(); err != nil {
		return err
	}
	if left := r.pending(); len(left) > 0 && limit > 0 && time.Since(p.began) > limit {
		return fmt.Errorf("%s is not ready after %s: %s", left[0].Spec.Name, limit, r.status(left[0]))
	}
	return p.refused
}

// excuse returns an error that may pass, and otherwise makes it the course's failure.
func (p *rolloutRunner) excuse(err error) error {
	if err == nil || errors.Is(err, errOvertaken) || errors.Is(err, context.Canceled) {
		p.stalled = time.Time{}
		return err
	}

	p.stalled = cmp.Or(p.stalled, time.Now())
	if passing := errdefs.IsUnavailable(err) || apierror.DetailOf(err).Code == api.CodeOutOfSequence; !passing || time.Since(p.stalled) > insistFor {
		p.refused = err
	}
	return err
}

// act writes the services that are due, and reports whether there were any. What passes from one service to another is freed
// first, because the order of depends_on may be the wrong one for that.
func (p *rolloutRunner) act(ctx context.Context, s *clusterState) (acted bool, err error) {
	r := p.rollout
	var due []step
	for _, st := range p.plan.Plan {
		there := s.service(st.Spec.Name)
		switch {
		case there == nil, st.Action == remove && there.ID != st.ID:
		case st.Action == remove && (st.RemoveFirst || len(r.pending()) == 0):
			due = append(due, st)
		case st.Action == remove && st.HandsOverRoutes:
			due = append(due, r.routeHandoverSteps(s.withNetworkNames(there.Spec))...)
		case st.Action != remove && !r.progressOf(st.Spec.Name).begun && slices.ContainsFunc(portsOf(there.Spec), st.yields):
			due = append(due, step{Action: update, ReleaseService: api.ReleaseService{Spec: withoutPorts(s.withNetworkNames(there.Spec), st.FreedPorts)}})
		}
	}

	begins := len(due) == 0
	if begins {
		for _, next := range r.readySteps() {
			due = append(due, next.step)
		}
	}
	if len(due) == 0 {
		return false, nil
	}

	if err := p.loadSecretsAndConfigs(ctx, s); err != nil {
		return true, err
	}
	for _, st := range due {
		if err := p.write(ctx, s, st, begins); err != nil {
			return true, fmt.Errorf("%s %s: %w", st.Action, st.Spec.Name, err)
		}
	}
	return true, nil
}

// write carries a step out. If it begins the service's part of the plan, the record says so in the same transaction.
func (p *rolloutRunner) write(ctx context.Context, s *clusterState, st step, begins bool) error {
	there := s.service(st.Spec.Name)
	if there != nil && st.Action == create && !s.owns(there.Spec.Labels) {
		return apierror.Conflict("a service of that name has been created meanwhile, and is not of this stack")
	}

	if there != nil && (st.Action == remove || st.Action == replace) {
		if err := p.fenced("").ServiceRemove(ctx, there.ID); err != nil && !errdefs.IsNotFound(err) {
			return err
		}
		if st.Action == remove {
			return nil
		}
		there = nil
	}

	// The release has chosen the order, the digest and the routes with more knowledge than a single update has.
	o := api.ServiceOptions{Silence: []api.Code{api.CodeDowntime, api.CodeLocalImage, api.CodeRoutesLost}}
	if sealed := p.plan.Auth[st.Spec.Name]; sealed != nil {
		plain, err := p.Services.Sealer.Open(sealed)
		if err != nil {
			return fmt.Errorf("open its registry credentials: %w", err)
		}
		o.RegistryAuth = string(plain)
	}

	services := p.fenced("")
	if begins {
		services = p.fenced(st.Spec.Name)
	}
	if p.state == api.ReleaseRollingBack || st.Inherited {
		services = services.Undoing()
	}
	if begins {
		services = services.Succeeding(p.plan.Plan.routeDonors())
	}

	if there == nil {
		r, err := services.ServiceCreate(ctx, s.withIDs(st.Spec), o)
		p.warnings = append(p.warnings, r.Warnings...)
		return err
	}

	was := there.PreviousSpec
	if p.state == api.ReleaseRollingBack && was != nil && sameRegistry(*was, st.Spec) && !sameRegistry(there.Spec, st.Spec) {
		o.RegistryAuthFrom = string(swarm.RegistryAuthFromPreviousSpec)
	}

	r, err := services.ServiceUpdate(ctx, there.ID, there.Version.Index, s.withIDs(st.Spec), o)
	p.warnings = append(p.warnings, r.Warnings...)
	return err
}

// fenced returns a back end whose writes succeed only while this course is the stack's. They mark a service as begun, unless that is "".
func (p *rolloutRunner) fenced(begins string) *control.Control {
	return p.Services.Within(func(ctx context.Context, fresh bool) (store.Txn, error) {
		h, err := p.loadRecord(ctx, p.name, fresh)
		if err != nil || !h.hasActiveRollout() || h.Rollout.ID != p.id || h.Rollout.State != p.state {
			return store.Txn{}, cmp.Or(err, errOvertaken)
		}
		if begins == "" {
			return store.Txn{If: []store.Cond{h.unchanged()}}, nil
		}

		v := find(*phase(h.Rollout), func(v *api.ServiceProgress) bool { return v.Service == begins })
		if v == nil || v.Begun {
			return store.Txn{}, errOvertaken
		}
		v.Begun, v.Status = true, ""
		return h.txn()
	})
}

// conclude ends a course: with the way back if it has failed and there is one, and otherwise for good.
func (p *rolloutRunner) conclude(ctx context.Context, s *clusterState, h *history, failure error) error {
	if err := p.loadSpecs(ctx, h); err != nil {
		return err
	}

	r, c := h.Rollout, p.plan
	var why string
	if err := cmp.Or(failure, p.rollout.failures()); err != nil {
		why = apierror.Sentence(err)
	}

	switch {
	case r.State == api.ReleaseRollingBack && why != "":
		r.UndoError = why
		h.setState(api.ReleaseFailed)
	case r.State == api.ReleaseRollingBack:
		h.setState(api.ReleaseRolledBack)
	case failure == nil:
		r.Error = why
		h.setState(api.ReleaseDeployed)
	case c.Rollback == nil:
		r.Error = why
		h.setState(api.ReleaseFailed)
	default:
		back := &rolloutPlan{Plan: c.Rollback.plan(s, p.rollout), EndedTasks: s.endedTasks(), Token: c.Token, Timeout: c.Timeout}
		back.Auth = c.authFor(back.Plan)
		r.Error, r.Ready, r.Undone = why, false, newRollout(back.Plan, nil).toAPI(nil)
		if c.Rollback.Site.Home != "" {
			h.moveTo(c.Rollback.Site)
		}
		h.setState(api.ReleaseRollingBack)
		return h.setCourse(back)
	}

	p.Log.Info("a rollout has ended", "stack", p.name, "release", r.Release, "state", r.State)
	return p.collect(ctx, s, h)
}
