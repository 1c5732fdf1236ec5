package control

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cmd/internal/services/object"
)

// rollEvery is how often RollReplacements looks although no service has changed: for tasks that have ended.
const rollEvery = 2 * time.Second

// RollReplacements carries out what Replace has begun, and removes the editions that nothing needs, until ctx ends. It is a
// leadership.Loop.
func (c *Control) RollReplacements(ctx context.Context) error {
	changes, err := store.Prefixes{object.KeyService, object.KeyReplacement}.Watch(ctx, c.Store)
	if err != nil {
		return fmt.Errorf("follow the updates of secrets: %w", err)
	}

	tick := time.NewTicker(rollEvery)
	defer tick.Stop()

	for {
		select {
		case _, open := <-changes:
			if !open {
				return nil
			}
		case <-tick.C:
		case <-ctx.Done():
			return nil
		}

		if err := c.rollReplacements(ctx); err != nil && ctx.Err() == nil {
			c.Log.Debug("cannot go on with the update of a secret or config; will retry", "err", err)
		}
	}
}

// rollReplacements takes one step with each record.
func (c *Control) rollReplacements(ctx context.Context) error {
	names, _, err := store.Get(ctx, c.Store, object.KeyNames, false) // first: whatever a user changes from here on is a conflict
	if err != nil {
		return err
	}
	records, err := object.Replacements(ctx, c.Store, false)
	if err != nil || len(records) == 0 {
		return err
	}
	services, err := object.Services(ctx, c.Store, false)
	if err != nil {
		return err
	}

	var errs error
	for _, r := range records {
		var txn store.Txn
		if r.Ended() {
			txn, err = c.dropUnneeded(ctx, r, services)
		} else {
			txn, err = rollTxn(r, services)
		}
		if errs = errors.Join(errs, err); err != nil || len(txn.Then) == 0 {
			continue
		}

		txn.If = append(txn.If, store.Cond{Key: object.KeyNames, Rev: names.Rev}, store.Cond{Key: r.Key(), Rev: r.Rev})
		txn.Then = append(txn.Then, store.Op{Key: object.KeyNames, Value: []byte(time.Now().UTC().Format(time.RFC3339Nano))})
		if names.Rev, err = c.Store.Txn(ctx, txn); err != nil {
			return errors.Join(errs, err)
		}
	}
	return errs
}

// rollTxn returns the writes of the next step, if there is one.
func rollTxn(r *object.Replacement, services []*object.Service) (store.Txn, error) {
	next, s := roll(*r, services, time.Now().UTC())
	if s == nil && sameJSON(r, next) {
		return store.Txn{}, nil
	}

	record, err := object.Put(r.Key(), next)
	if err != nil || s == nil {
		return store.Txn{Then: []store.Op{record}}, err
	}
	service, err := object.Put(object.KeyService+s.ID, s)
	return store.Txn{If: []store.Cond{{Key: service.Key, Rev: s.Rev}}, Then: []store.Op{record, service}}, err
}

// roll returns a record as it is next, and the service that gets the current edition with that. It is one at a time for the size of
// a transaction; their updates run side by side, since a password may have to change at both ends.
func roll(r object.Replacement, services []*object.Service, now time.Time) (_ *object.Replacement, updated *object.Service) {
	users, back := servicesUsing(&r, services), r.State == swarm.UpdateStateRollbackStarted
	r.Services, r.Pending = serviceNames(users), nil

	for _, s := range users {
		has, begun := hasCurrentVersion(s, &r), slices.Contains(r.Begun, s.ID)
		switch {
		case begun && (!has || isPaused(s)):
			why := "service " + s.Spec.Name + ": " + cmp.Or(s.Update, &swarm.UpdateStatus{Message: "another update has undone this one"}).Message
			if !back {
				r.State, r.Error, r.Begun, r.Pending = swarm.UpdateStateRollbackStarted, why, nil, r.Services
				return &r, nil
			}
			r.UndoError = cmp.Or(r.UndoError, why)
			continue
		case has && !isUpdating(s):
			continue
		case !has && updated == nil && !otherwiseBusy(s, &r):
			updated = giveCurrent(s, &r, now)
		}
		r.Pending = append(r.Pending, s.Spec.Name)
	}

	switch {
	case updated != nil:
		r.Begun = append(slices.Clip(r.Begun), updated.ID)
	case len(r.Pending) > 0:
	case !back:
		r.State = swarm.UpdateStateCompleted
	case r.UndoError == "":
		r.State = swarm.UpdateStateRollbackCompleted
	default:
		r.State = swarm.UpdateStateRollbackPaused
	}
	return &r, updated
}

func isPaused(s *object.Service) bool {
	return s.Update != nil && (s.Update.State == swarm.UpdateStatePaused || s.Update.State == swarm.UpdateStateRollbackPaused)
}

func isUpdating(s *object.Service) bool { return unfinished(s.Update) && !isPaused(s) }

// otherwiseBusy reports whether a service is in an update that changes more than r's edition. Another on top of it would take away the
// spec that it may have to go back to.
func otherwiseBusy(s *object.Service, r *object.Replacement) bool {
	return isUpdating(s) && (s.Previous == nil || !sameJSON(withCurrentVersion(*s.Previous, r), withCurrentVersion(s.Spec, r)))
}

// giveCurrent returns a service with the current edition.
func giveCurrent(s *object.Service, r *object.Replacement, now time.Time) *object.Service {
	spec := withCurrentVersion(s.Spec, r)
	if s.Job != nil { // its next run gets it; a new version would be one
		next := *s
		next.Spec, next.Updated, next.Since = spec, now, object.SpecRevision{}
		return &next
	}

	back := r.State == swarm.UpdateStateRollbackStarted
	next, _ := change{spec: spec, options: s.Options, auth: s.Auth, resolved: s.Resolved, inferred: s.Inferred, rollback: back}.apply(s, now)
	if back { // as after a service's own rollback, nothing leads to what has failed
		next.Previous, next.PreviousAuth, next.PreviousEndpoint = nil, "", nil
		next.Update.Message = "update of " + r.Noun + " " + r.Name + " rolled back"
	}
	return next
}

// dropUnneeded removes the earlier editions that no replica has, and that no `service rollback` leads to.
func (c *Control) dropUnneeded(ctx context.Context, r *object.Replacement, services []*object.Service) (txn store.Txn, err error) {
	all, err := c.loadVersions(ctx, r.Noun, false)
	if err != nil || !slices.ContainsFunc(all, func(e contentVersion) bool { return e.id == r.Current() }) {
		return txn, err
	}

	unneeded := slices.DeleteFunc(all, func(e contentVersion) bool {
		return e.spec.Name != r.Name || e.id == r.Current() || slices.ContainsFunc(services, func(s *object.Service) bool {
			return refersTo(r.Noun, e.id, s.Spec.TaskTemplate.ContainerSpec) ||
				s.Previous != nil && refersTo(r.Noun, e.id, s.Previous.TaskTemplate.ContainerSpec)
		})
	})
	if len(unneeded) == 0 {
		return txn, nil
	}

	tasks, err := object.Tasks(ctx, c.Store, false)
	for _, e := range unneeded {
		if len(usersOf(services, tasks, func(spec *swarm.ContainerSpec) bool { return refersTo(r.Noun, e.id, spec) })) == 0 {
			txn.Then = append(txn.Then, deleteVersionOps(r.Noun, e.id)...)
		}
	}
	return txn, err
}
