package move

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"

	"github.com/containerd/errdefs"

	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/runtime/volume"
)

// hold is an object.Hold with what either host needs to end it.
type hold struct {
	object.Hold
	To volume.Handover `json:"to"`
	ID string          `json:"id"` // the volume's identity

	rev store.Revision
}

// hold keeps replicas off the volumes.
func (s *source) hold(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()

	values := map[string]any{}
	for name, d := range s.departures {
		h := object.Hold{Volume: name, Node: s.self(), Why: fmt.Sprintf("volume %s is moving to %s", name, s.to)}
		values[h.Key()] = hold{Hold: h, To: s.Handover, ID: d.Record().ID}
	}

	if err := store.PutJSON(ctx, s.cfg.Store, nil, values); err != nil {
		return s.cfg.Explain("stop the replicas", err)
	}
	return nil
}

// holds returns all holds, by move.
func (m *Mover) holds(ctx context.Context, fresh bool) (map[string][]hold, error) {
	pairs, _, err := m.cfg.Store.Range(ctx, object.KeyHold, fresh)
	if err != nil {
		return nil, err
	}

	all := map[string][]hold{}
	for _, p := range pairs {
		h := hold{rev: p.Rev}
		if err := json.Unmarshal(p.Value, &h); err != nil {
			return nil, fmt.Errorf("read %s: %w", p.Key, err)
		}
		all[h.To.Move] = append(all[h.To.Move], h)
	}
	return all, nil
}

// deletion returns a transaction that deletes holds, unless a later move has rewritten them.
func deletion(holds []hold) (t store.Txn) {
	for _, h := range holds {
		t.If = append(t.If, store.Cond{Key: h.Key(), Rev: h.rev})
		t.Then = append(t.Then, store.Op{Key: h.Key(), Delete: true})
	}
	return t
}

// release deletes the holds of a move that did not take place.
func (m *Mover) release(ctx context.Context, move string) error {
	holds, err := m.holds(ctx, true)
	if err != nil || len(holds[move]) == 0 {
		return err
	}
	_, err = m.cfg.Store.Txn(ctx, deletion(holds[move]))
	return err
}

// rebind points the replicas of a move that took place at the target, and deletes the holds.
func (m *Mover) rebind(ctx context.Context, move string) error {
	return poll(ctx, downtimePoll, func() (bool, error) {
		holds, err := m.holds(ctx, true)
		if err != nil || len(holds[move]) == 0 {
			return true, err
		}
		v, err := m.look(ctx, false)
		if err != nil || slices.ContainsFunc(holds[move], v.lags) {
			return false, err
		}

		t, err := v.rebinding(holds[move])
		if err == nil {
			_, err = m.cfg.Store.Txn(ctx, t)
		}
		if errdefs.IsConflict(err) {
			return false, nil
		}
		return true, err
	})
}

// lags reports whether the hosts' reports still show a moved volume on its source alone. The leader would bind it back.
// A worker that is the target cannot see the source's report, and assumes the worst.
func (v *view) lags(h hold) bool {
	return (v.has(h.Node, h.Volume) || v.worker == h.To.Node) && !v.has(h.To.Node, h.Volume)
}

func (v *view) rebinding(holds []hold) (store.Txn, error) {
	t := deletion(holds)
	for _, h := range holds {
		for _, b := range v.bindings {
			if b.Node != h.Node || b.Volume != h.Volume || b.Global != "" || h.ID == "" || b.ID != "" && b.ID != h.ID {
				continue
			}

			moved := *b
			moved.Node, moved.Host, moved.ID = h.To.Node, hostname(v.node(h.To.Node)), h.ID
			op, err := object.Put(b.Key(), moved)
			if err != nil {
				return t, err
			}
			t.If, t.Then = append(t.If, store.Cond{Key: b.Key(), Rev: b.Rev}), append(t.Then, op)
		}
	}
	return t, nil
}
