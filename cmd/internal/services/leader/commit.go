package leader

import (
	"context"
	"errors"
	"slices"

	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/cmd/internal/services/orchestrate"
)

// A term is one host's period as the leader. Each new leader writes keyTerm, so a transaction that is conditional on that
// key's revision fails for a former leader.

// commit writes the planner's changes to the store, and to the view (the orchestrator's in-memory copy of the store).
// Hundreds of new tasks take several transactions. If only some of the transactions commit, the next plan does the rest.
func (o *orchestrator) commit(ctx context.Context, changes orchestrate.Changes, nodes []object.Node) error {
	batch := &txnBatch{stillLeader: store.Cond{Key: keyTerm, Rev: o.term}}
	if err := o.addChanges(batch, changes); err != nil {
		return err
	}
	o.addStaleKeyDeletions(batch, nodes)

	for _, txn := range batch.txns {
		rev, err := o.cfg.Store.Txn(ctx, txn)
		if err != nil {
			if conflict, ok := errors.AsType[*store.ConflictError](err); ok && conflict.Key == keyTerm {
				// Another host has begun a term as the leader, which ends this host's term.
				o.term = 0
			}
			return err
		}
		if err := o.applyOwnWrites(txn, rev); err != nil {
			return err
		}
	}
	return nil
}

// addChanges adds the planner's changes to batch. An object is written only if it is unchanged since the planner saw it.
func (o *orchestrator) addChanges(batch *txnBatch, changes orchestrate.Changes) error {
	if guards := o.serviceGuards(changes); len(guards) > 0 {
		first := batch.reserve(0)
		first.If = append(first.If, guards...)
	}

	for _, service := range changes.Services {
		if err := batch.put(object.KeyService+service.ID, service.Rev, service); err != nil {
			return err
		}
	}

	for _, binding := range changes.Bind {
		if err := batch.put(binding.Key(), binding.Rev, binding); err != nil {
			return err
		}
	}
	for _, binding := range changes.Unbind {
		batch.delete(binding.Key(), store.Cond{Key: binding.Key(), Rev: binding.Rev})
	}

	for _, task := range changes.Tasks {
		if err := batch.put(object.KeyTask+task.ID, task.Rev, task); err != nil {
			return err
		}
	}
	for _, taskID := range changes.Delete {
		batch.delete(object.KeyTask + taskID)
		batch.delete(object.KeyStatus + taskID)
	}
	return nil
}

// addStaleKeyDeletions has batch delete the statuses of tasks that no longer exist, and the reports of removed hosts.
func (o *orchestrator) addStaleKeyDeletions(batch *txnBatch, nodes []object.Node) {
	for _, taskID := range o.view.Orphans() {
		batch.delete(object.KeyStatus + taskID)
	}

	deleteIfRemoved := func(prefix, nodeID string) {
		if !slices.ContainsFunc(nodes, func(node object.Node) bool { return node.ID == nodeID }) {
			batch.delete(prefix + nodeID)
		}
	}
	for nodeID := range o.view.Storages {
		deleteIfRemoved(object.KeyStorage, nodeID)
	}
	for nodeID := range o.view.Ports {
		deleteIfRemoved(object.KeyPorts, nodeID)
	}
}

// serviceGuards returns, for each service that gets new tasks, the condition that the service is unchanged.
//
// When a service is removed, the events that mark its tasks for removal may arrive before the event for the service. The
// planner would then replace those tasks. The conditions keep such a plan from being committed.
func (o *orchestrator) serviceGuards(changes orchestrate.Changes) []store.Cond {
	isGuarded := map[string]bool{}
	for _, service := range changes.Services {
		// Writing the service already has the same condition.
		isGuarded[service.ID] = true
	}

	var guards []store.Cond
	for _, task := range changes.Tasks {
		service := o.view.Services[task.Service]
		isNewTask := task.Rev == 0
		if isNewTask && service != nil && !isGuarded[service.ID] {
			isGuarded[service.ID] = true
			guards = append(guards, store.Cond{Key: object.KeyService + service.ID, Rev: service.Rev})
		}
	}

	// An update may end a binding to a directory. A plan that has seen only that part of it would make the binding again.
	for _, service := range o.view.Services {
		bindsDirectory := slices.ContainsFunc(changes.Bind, func(b *object.Binding) bool {
			return b.Service == service.Spec.Name && b.IsDirectory() && b.Rev == 0
		})
		if bindsDirectory && !isGuarded[service.ID] {
			guards = append(guards, store.Cond{Key: object.KeyService + service.ID, Rev: service.Rev})
		}
	}
	return guards
}

// applyOwnWrites applies a committed transaction to the view, so that the next plan sees it without waiting for the watch.
func (o *orchestrator) applyOwnWrites(txn store.Txn, rev store.Revision) error {
	events := make([]store.Event, len(txn.Then))
	for i, op := range txn.Then {
		events[i] = store.Event{Pair: store.Pair{Key: op.Key, Value: op.Value, Rev: rev}, Deleted: op.Delete, Rev: rev}
		o.ownWrites[op.Key] = rev
	}
	_, err := o.view.Apply(events)
	return err
}

// txnBatch splits writes into transactions that stay within the store's size limit.
type txnBatch struct {
	stillLeader store.Cond // a condition of every transaction
	txns        []store.Txn
	lastSize    int // estimated bytes in the last transaction
}

// reserve returns a transaction with room for size more bytes. It starts a new transaction if the last one is full.
func (b *txnBatch) reserve(size int) *store.Txn {
	if len(b.txns) == 0 || b.lastSize+size > store.MaxTxn/2 {
		b.txns = append(b.txns, store.Txn{If: []store.Cond{b.stillLeader}})
		b.lastSize = 0
	}
	b.lastSize += size
	return &b.txns[len(b.txns)-1]
}

// put adds a write of value as JSON, on the condition that the key is still at revision rev.
func (b *txnBatch) put(key string, rev store.Revision, value any) error {
	op, err := object.Put(key, value)
	if err != nil {
		return err
	}

	txn := b.reserve(2*len(key) + len(op.Value)) // The key is in both the condition and the write.
	txn.If = append(txn.If, store.Cond{Key: key, Rev: rev})
	txn.Then = append(txn.Then, op)
	return nil
}

// delete adds the deletion of a key, with optional conditions on that key.
func (b *txnBatch) delete(key string, conditions ...store.Cond) {
	txn := b.reserve(len(key) * (1 + len(conditions)))
	txn.If = append(txn.If, conditions...)
	txn.Then = append(txn.Then, store.Op{Key: key, Delete: true})
}
