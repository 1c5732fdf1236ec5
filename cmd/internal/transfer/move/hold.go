package move

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"time"

	"github.com/containerd/errdefs"

	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/cmd/internal/transfer"
	"github.com/minictl/minictl/runtime/volume"
)

// hold is a record in the cluster's store that makes the leader stop the replicas on one volume of the source, and keep them stopped.
// The leader reads only the object.Hold. The other fields let either host end the hold after an interruption.
type hold struct {
	object.Hold
	Handover   volume.Handover `json:"to"` // the IDs of the move and of its target
	InstanceID string          `json:"id"` // the volume's identity, which stays the same on the target

	revision store.Revision
}

// writeHolds puts a hold on each volume of the move.
func (o *outgoingMove) writeHolds(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, transfer.CallTimeout)
	defer cancel()

	values := map[string]any{}
	for name, departure := range o.departures {
		h := object.Hold{Volume: name, Node: o.selfID(), Why: fmt.Sprintf("volume %s is moving to %s", name, o.targetName)}
		values[h.Key()] = hold{Hold: h, Handover: o.handover(), InstanceID: departure.Record().ID}
	}

	if err := store.PutJSON(ctx, o.cfg.Store, nil, values); err != nil {
		return o.cfg.Explain("stop the replicas", err)
	}
	return nil
}

// loadHolds returns all holds, by move ID. It reads from the leader if fresh is set.
func (m *Mover) loadHolds(ctx context.Context, fresh bool) (map[string][]hold, error) {
	pairs, _, err := m.cfg.Store.Range(ctx, object.KeyHold, fresh)
	if err != nil {
		return nil, err
	}

	byMove := map[string][]hold{}
	for _, pair := range pairs {
		h := hold{revision: pair.Rev}
		if err := json.Unmarshal(pair.Value, &h); err != nil {
			return nil, fmt.Errorf("read %s: %w", pair.Key, err)
		}
		byMove[h.Handover.Move] = append(byMove[h.Handover.Move], h)
	}
	return byMove, nil
}

// deleteHoldsTxn returns a transaction that deletes holds, unless a later move has rewritten them.
func deleteHoldsTxn(holds []hold) store.Txn {
	var txn store.Txn
	for _, h := range holds {
		txn.If = append(txn.If, store.Cond{Key: h.Key(), Rev: h.revision})
		txn.Then = append(txn.Then, store.Op{Key: h.Key(), Delete: true})
	}
	return txn
}

// releaseHolds deletes the holds of a move that was not committed. The replicas then start on the source again.
func (m *Mover) releaseHolds(ctx context.Context, moveID string) error {
	holds, err := m.loadHolds(ctx, store.ReadFromLeader)
	if err != nil || len(holds[moveID]) == 0 {
		return err
	}
	_, err = m.cfg.Store.Txn(ctx, deleteHoldsTxn(holds[moveID]))
	return err
}

// rebindReplicas binds the replicas of a committed move to the target, and deletes the holds in the same transaction.
func (m *Mover) rebindReplicas(ctx context.Context, moveID string) error {
	const reportTimeout = transfer.CallTimeout / 2 // the target may have died since its commit
	began := time.Now()
	return transfer.Poll(ctx, transfer.DowntimePollInterval, func() (done bool, err error) {
		byMove, err := m.loadHolds(ctx, store.ReadFromLeader)
		if err != nil {
			return false, err
		}
		holds := byMove[moveID]
		if len(holds) == 0 {
			// The move's other host, or an earlier attempt, has done the work.
			return true, nil
		}

		v, err := m.loadView(ctx, store.ReadLocal)
		if err != nil {
			return false, err
		}
		if slices.ContainsFunc(holds, v.isReportedOnSourceOnly) {
			// Wait for the reports. The leader goes by them, and would bind the replicas back to the source.
			return false, nil
		}
		if slices.ContainsFunc(holds, v.lacksTargetsReport) && time.Since(began) < reportTimeout {
			// The leader would take the data for missing, and the proxies would give up the requests that wait for the replicas.
			return false, nil
		}

		txn, err := v.rebindTxn(holds)
		if err != nil {
			return false, err
		}
		_, err = m.cfg.Store.Txn(ctx, txn)
		if errdefs.IsConflict(err) {
			return false, nil
		}
		return true, err
	})
}

// lacksTargetsReport is false on a source that is a worker, which never sees that report.
func (v *view) lacksTargetsReport(h hold) bool {
	seesTarget := v.workerID == "" || v.workerID == h.Handover.Node
	return seesTarget && !transfer.HasLiveVolume(v.Node(h.Handover.Node), h.Volume)
}

// isReportedOnSourceOnly reports whether the hosts' lists of volumes in the store still show a moved volume on its source alone.
func (v *view) isReportedOnSourceOnly(h hold) bool {
	targetID := h.Handover.Node
	if transfer.HasLiveVolume(v.Node(targetID), h.Volume) {
		return false
	}
	if v.workerID == targetID {
		// A target that is a worker cannot see the source's report, and assumes the worst.
		return true
	}
	return transfer.HasLiveVolume(v.Node(h.Node), h.Volume)
}

// rebindTxn returns a transaction that deletes the holds, and points the bindings of their volumes at the target.
func (v *view) rebindTxn(holds []hold) (store.Txn, error) {
	txn := deleteHoldsTxn(holds)
	for _, h := range holds {
		for _, binding := range v.Bindings {
			isOnHeldVolume := binding.Node == h.Node && binding.Volume == h.Volume
			// A binding has no ID until its host has reported the volume.
			isSameData := h.InstanceID != "" && (binding.ID == "" || binding.ID == h.InstanceID)
			if !isOnHeldVolume || !isSameData || binding.Global != "" {
				continue
			}

			if err := transfer.Rebind(&txn, *binding, v.Node(h.Handover.Node), h.InstanceID); err != nil {
				return store.Txn{}, err
			}
		}
	}
	return txn, nil
}
