package control

import (
	"context"
	"slices"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cmd/internal/services/object"
)

// This file has the leader's writes for `secret update` and `config update`. Package stack decides when they are due.

// GiveCurrentVersion updates a service to the version that a replacement has made current. Unlike ServiceUpdate, it resolves no image
// again, and runs no job.
func (c Contents) GiveCurrentVersion(ctx context.Context, record *object.Replacement, serviceID string) error {
	_, err := c.records.commit(ctx, "update "+record.Noun+" "+record.Name, func(ctx context.Context, fresh bool) (store.Txn, error) {
		services, err := serviceKind.all(ctx, c.records, fresh)
		i := slices.IndexFunc(services, func(s *object.Service) bool { return s.ID == serviceID })
		if err != nil || i < 0 || record.IsCurrentIn(services[i].Spec) {
			return store.Txn{}, err
		}

		put, err := object.Put(object.KeyService+serviceID, withCurrentVersion(services[i], record, time.Now().UTC()))
		return store.Txn{If: []store.Cond{{Key: put.Key, Rev: services[i].Rev}}, Then: []store.Op{put}}, err
	})
	return err
}

// withCurrentVersion returns a copy of a service whose spec refers to the current version.
func withCurrentVersion(service *object.Service, record *object.Replacement, now time.Time) *object.Service {
	spec := record.AppliedTo(service.Spec)
	if service.Job != nil {
		// An ordinary update would run the job. Change only its spec, which the next run uses.
		next := *service
		next.Spec = spec
		next.Updated = now
		next.Since = object.SpecRevision{}
		return &next
	}

	isRollback := record.IsRollingBack()
	update := change{
		spec: spec, baseline: record.Baseline, defersStart: service.StartDeferred,
		options: service.Options, auth: service.Auth, resolved: service.Resolved, inferred: service.Inferred,
	}
	if isRollback {
		update.rollback = "update of " + record.Noun + " " + record.Name + " rolled back"
	}
	next, _ := update.apply(service, now)
	if isRollback {
		next.SetRollbackTarget(targetBeforeReplacement(service, record))
	} else {
		next.BeforeContent = new(targetBeforeReplacement(service, record))
	}
	return next
}

// targetBeforeReplacement returns what `service rollback` is to lead to if a replacement fails. That never has the content which has failed.
func targetBeforeReplacement(service *object.Service, record *object.Replacement) object.RollbackTarget {
	target := service.RollbackTarget()
	switch hasFormer := refersTo(record.Noun, record.Former, service.Spec.TaskTemplate.ContainerSpec); {
	case hasFormer: // the replacement has not changed the service
	case service.BeforeContent != nil:
		return *service.BeforeContent
	case target.Spec != nil && record.IsRollingBack(): // a user has updated the service meanwhile
		target.Spec = new(record.AppliedTo(*target.Spec))
	}
	return target
}

// DeleteUnusedVersions deletes the old versions of a secret or config. A version stays while a replica has it, or while
// `service rollback` could go back to it.
func (c Contents) DeleteUnusedVersions(ctx context.Context, record *object.Replacement) error {
	// KeyNames is read first, so that a user's change of a service from here on fails the transaction.
	names, _, err := store.Get(ctx, c.records.store, object.KeyNames, store.ReadLocal)
	if err != nil {
		return err
	}
	unused, err := c.unusedVersions(ctx, record)
	if err != nil || len(unused) == 0 {
		return err
	}

	txn := store.Txn{
		If:   []store.Cond{{Key: object.KeyNames, Rev: names.Rev}, {Key: record.Key(), Rev: record.Rev}},
		Then: []store.Op{{Key: object.KeyNames, Value: []byte(time.Now().UTC().Format(time.RFC3339Nano))}},
	}
	for _, id := range unused {
		txn.Then = append(txn.Then, deleteVersionOps(record.Noun, id)...)
	}
	_, err = c.records.store.Txn(ctx, txn)
	return err
}

func (c Contents) unusedVersions(ctx context.Context, record *object.Replacement) (ids []string, err error) {
	versions, err := c.records.loadVersions(ctx, record.Noun, store.ReadLocal)
	if err != nil || !slices.ContainsFunc(versions, func(v contentVersion) bool { return v.id == record.Current() }) {
		return nil, err // without its current version, the record does not describe these
	}
	services, err := object.Services(ctx, c.records.store, store.ReadLocal)
	if err != nil {
		return nil, err
	}

	for _, version := range versions {
		isOld := version.spec.Name == record.Name && version.id != record.Current()
		if isOld && !isInAnySpec(record.Noun, version.id, services) {
			ids = append(ids, version.id)
		}
	}
	if len(ids) == 0 {
		return nil, nil
	}

	tasks, err := object.Tasks(ctx, c.records.store, store.ReadLocal)
	return slices.DeleteFunc(ids, func(id string) bool {
		return len(usersOf(services, tasks, func(spec *swarm.ContainerSpec) bool { return refersTo(record.Noun, id, spec) })) > 0
	}), err
}

// isInAnySpec reports whether the present or the previous spec of some service refers to a version.
func isInAnySpec(noun, versionID string, services []*object.Service) bool {
	return slices.ContainsFunc(services, func(s *object.Service) bool {
		inPrevious := s.Previous != nil && refersTo(noun, versionID, s.Previous.TaskTemplate.ContainerSpec)
		return inPrevious || refersTo(noun, versionID, s.Spec.TaskTemplate.ContainerSpec)
	})
}
