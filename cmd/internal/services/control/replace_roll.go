package control

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cmd/internal/services/leadership"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/cmd/internal/services/servicestatus"
	"github.com/minictl/minictl/cmd/internal/services/verdict"
)

// replacementInterval is how often RollReplacements runs although no service has changed. It does not watch the tasks.
const replacementInterval = 2 * time.Second

// ReplacementRoller moves services to the new content of a secret or config. It runs on the leader.
type ReplacementRoller struct {
	records records
	log     *slog.Logger
}

// Roller returns the ReplacementRoller with the settings of c.
func (c *Control) Roller() ReplacementRoller {
	return ReplacementRoller{records: c.records(), log: c.Log}
}

// RollReplacements is the leader's loop for `secret update` and `config update`. Replace has stored the new content as a new
// version, with an object.Replacement as the record of its progress. The loop gives that version to the services, rolls them
// all back if one fails, and deletes the versions that nothing needs any more. It runs until ctx ends.
func (rr ReplacementRoller) RollReplacements(ctx context.Context) error {
	changes, err := store.Prefixes{object.KeyService, object.KeyReplacement}.Watch(ctx, rr.records.store)
	if err != nil {
		return fmt.Errorf("follow the updates of secrets: %w", err)
	}

	ticker := time.NewTicker(replacementInterval)
	defer ticker.Stop()

	trackers := replacementTrackers{}
	for {
		select {
		case _, open := <-changes:
			if !open {
				return nil
			}
		case <-ticker.C:
		case <-ctx.Done():
			return nil
		}

		if !leadership.Confirm(ctx) {
			return nil
		}
		if err := rr.reconcileReplacements(ctx, trackers); err != nil && ctx.Err() == nil {
			rr.log.Debug("cannot go on with the update of a secret or config; will retry", "err", err)
		}
	}
}

// reconcileReplacements takes one step with each replacement.
func (rr ReplacementRoller) reconcileReplacements(ctx context.Context, trackers replacementTrackers) error {
	// KeyNames guards the names of services, secrets and configs. It is read first, so that a user's change from here on fails
	// the transactions below.
	names, _, err := store.Get(ctx, rr.records.store, object.KeyNames, false)
	if err != nil {
		return err
	}
	records, err := object.Replacements(ctx, rr.records.store, false)
	if err != nil || len(records) == 0 {
		return err
	}
	services, err := object.Services(ctx, rr.records.store, false)
	if err != nil {
		return err
	}

	var errs error
	for _, record := range records {
		var txn store.Txn
		if record.Ended() {
			delete(trackers, record.Key())
			txn, err = rr.deleteUnusedVersionsTxn(ctx, record, services)
		} else {
			txn, err = rr.nextStepTxn(ctx, record, servicesUsing(record, services), trackers.trackerFor(record))
		}
		if err != nil {
			errs = errors.Join(errs, err)
			continue
		}
		if len(txn.Then) == 0 {
			continue
		}

		txn.If = append(txn.If, store.Cond{Key: object.KeyNames, Rev: names.Rev}, store.Cond{Key: record.Key(), Rev: record.Rev})
		txn.Then = append(txn.Then, store.Op{Key: object.KeyNames, Value: []byte(time.Now().UTC().Format(time.RFC3339Nano))})
		names.Rev, err = rr.records.store.Txn(ctx, txn)
		if err != nil {
			return errors.Join(errs, err)
		}
	}
	return errs
}

// nextStepTxn returns the writes of a replacement's next step, which are none while it has to wait. users are the services
// that use the secret or config.
func (rr ReplacementRoller) nextStepTxn(
	ctx context.Context, record *object.Replacement, users []*object.Service, tracker *replacementTracker,
) (store.Txn, error) {
	state, err := rr.loadStoredState(ctx, users)
	if err != nil {
		return store.Txn{}, err
	}
	verdicts := tracker.evaluate(record, users, state)

	next, updated := advanceReplacement(*record, users, verdicts, state, time.Now().UTC())
	if updated == nil && sameJSON(record, next) {
		return store.Txn{}, nil
	}
	putRecord, err := object.Put(record.Key(), next)
	if err != nil || updated == nil {
		return store.Txn{Then: []store.Op{putRecord}}, err
	}
	putService, err := object.Put(object.KeyService+updated.ID, updated)
	return store.Txn{If: []store.Cond{{Key: putService.Key, Rev: updated.Rev}}, Then: []store.Op{putRecord, putService}}, err
}

// loadStoredState reads the input for verdicts on the given services. It goes by the tasks' stored states and the hosts'
// liveness alone. The leader may be a witness, which runs no containers and cannot see where connections are routed.
func (rr ReplacementRoller) loadStoredState(ctx context.Context, services []*object.Service) (verdict.ClusterState, error) {
	tasks, err := object.Tasks(ctx, rr.records.store, false)
	if err != nil {
		return verdict.ClusterState{}, err
	}
	nodes, err := rr.records.cluster.ServiceNodes(ctx)
	if err != nil {
		return verdict.ClusterState{}, err
	}

	facts := servicestatus.Facts{Now: time.Now(), Nodes: map[string]swarm.Node{}}
	for _, node := range nodes {
		facts.Nodes[node.ID] = node
	}
	return clusterState(services, tasks, facts), nil
}

// deleteUnusedVersionsTxn returns the writes that delete the old versions of a secret or config. A version stays while a replica
// has it, or while `service rollback` could go back to it.
func (rr ReplacementRoller) deleteUnusedVersionsTxn(ctx context.Context, record *object.Replacement, services []*object.Service) (store.Txn, error) {
	var txn store.Txn
	versions, err := rr.records.loadVersions(ctx, record.Noun, false)
	if err != nil {
		return txn, err
	}
	if !slices.ContainsFunc(versions, func(v contentVersion) bool { return v.id == record.Current() }) {
		return txn, nil // the record does not describe these versions
	}

	var candidates []string
	for _, version := range versions {
		isOld := version.spec.Name == record.Name && version.id != record.Current()
		if isOld && !isInAnySpec(record.Noun, version.id, services) {
			candidates = append(candidates, version.id)
		}
	}
	if len(candidates) == 0 {
		return txn, nil
	}

	tasks, err := object.Tasks(ctx, rr.records.store, false)
	if err != nil {
		return txn, err
	}
	for _, id := range candidates {
		users := usersOf(services, tasks, func(spec *swarm.ContainerSpec) bool { return refersTo(record.Noun, id, spec) })
		if len(users) == 0 {
			txn.Then = append(txn.Then, deleteVersionOps(record.Noun, id)...)
		}
	}
	return txn, nil
}

// isInAnySpec reports whether the present or the previous spec of some service refers to a version.
func isInAnySpec(noun, versionID string, services []*object.Service) bool {
	return slices.ContainsFunc(services, func(s *object.Service) bool {
		inPrevious := s.Previous != nil && refersTo(noun, versionID, s.Previous.TaskTemplate.ContainerSpec)
		return inPrevious || refersTo(noun, versionID, s.Spec.TaskTemplate.ContainerSpec)
	})
}
