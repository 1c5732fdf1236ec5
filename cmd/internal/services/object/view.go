package object

import (
	"context"
	"fmt"
	"maps"
	"slices"

	"github.com/containerd/errdefs"

	"github.com/minictl/minictl/cluster/data/keyspace"
	"github.com/minictl/minictl/cluster/store"
)

// viewed says how a View applies an event of each kind that it holds. id is what follows the prefix.
var viewed = map[string]func(v *View, id string, ev store.Event) error{
	KeyService: func(v *View, id string, ev store.Event) error {
		return applyTo(v.Services, id, ev, func(s *Service) { s.setRev(ev.Pair.Rev) })
	},
	KeyTask: func(v *View, id string, ev store.Event) error {
		defer v.joinStatus(id)
		return applyTo(v.Tasks, id, ev, func(t *Task) { t.Rev = ev.Pair.Rev })
	},
	KeyBinding: func(v *View, _ string, ev store.Event) error {
		return applyTo(v.Bindings, ev.Pair.Key, ev, func(b *Binding) { b.Rev = ev.Pair.Rev })
	},
	KeyHold: func(v *View, _ string, ev store.Event) error {
		return applyTo(v.Holds, ev.Pair.Key, ev, func(*Hold) {})
	},
	KeyStorage: func(v *View, node string, ev store.Event) error {
		return applyTo(v.Storages, node, ev, func(s *Storage) { s.Node = node })
	},
	KeyStatus:   (*View).applyStatus,
	KeySettings: (*View).applySettings,
	KeyPorts:    (*View).applyPorts,
}

// TaskKeys returns all that a View holds except services. They are watched as one, so that a host learns of a binding no later
// than of the task that it applies to.
func TaskKeys() store.Prefixes {
	return slices.DeleteFunc(slices.Collect(maps.Keys(viewed)), func(key string) bool { return key == KeyService })
}

// View is a cache of services and tasks that is updated from store events, because rereading hundreds of tasks on every
// change is too slow. Its objects are never modified in place, so callers may keep them.
type View struct {
	Services map[string]*Service
	Tasks    map[string]*Task
	Bindings map[string]*Binding // by key
	Holds    map[string]*Hold    // by key
	Storages map[string]*Storage // by node
	Ports    map[string]bool     // nodes that have closed ports
	Settings Settings

	statuses map[string]Status // by task ID, including tasks not seen yet
}

// NewView returns an empty view.
func NewView() *View {
	return &View{
		Services: map[string]*Service{},
		Tasks:    map[string]*Task{},
		Bindings: map[string]*Binding{},
		Holds:    map[string]*Hold{},
		Storages: map[string]*Storage{},
		Ports:    map[string]bool{},
		statuses: map[string]Status{},
	}
}

// ReadView returns a view of the local replica, or of the leader's if fresh is set.
func ReadView(ctx context.Context, s store.Store, fresh bool) (*View, error) {
	v := NewView()
	for _, keys := range []store.Prefixes{{KeyService}, TaskKeys()} {
		pairs, at, err := keys.Range(ctx, s, fresh)
		if err != nil {
			return nil, err
		}
		batch := make([]store.Event, len(pairs))
		for i, p := range pairs {
			batch[i] = store.Event{Pair: p, Rev: at}
		}
		if _, err := v.Apply(batch); err != nil {
			return nil, err
		}
	}
	return v, nil
}

// Apply applies store events, and returns the IDs of the affected tasks.
func (v *View) Apply(batch []store.Event) (tasks []string, err error) {
	for _, ev := range batch {
		prefix := keyspace.Kind(ev.Pair.Key)
		id := ev.Pair.Key[len(prefix):]
		if prefix == KeyTask || prefix == KeyStatus {
			tasks = append(tasks, id)
		}

		if apply := viewed[prefix]; apply != nil {
			if err := apply(v, id, ev); err != nil {
				return tasks, err
			}
		}
	}
	return tasks, nil
}

func (v *View) applySettings(_ string, ev store.Event) (err error) {
	v.Settings = (Settings{})
	if !ev.Deleted {
		v.Settings, err = decodeSettings(ev.Pair)
	}
	return err
}

func (v *View) applyPorts(node string, ev store.Event) error {
	v.Ports[node] = true
	if ev.Deleted {
		delete(v.Ports, node)
	}
	return nil
}

func applyTo[T any](all map[string]*T, id string, ev store.Event, place func(*T)) error {
	if ev.Deleted {
		delete(all, id)
		return nil
	}
	v := new(T)
	if err := Unmarshal(ev.Pair.Value, v); err != nil {
		return fmt.Errorf("read %s: %w: %w", ev.Pair.Key, err, errdefs.ErrDataLoss)
	}
	place(v)
	all[id] = v
	return nil
}

func (v *View) applyStatus(id string, ev store.Event) error {
	if ev.Deleted {
		delete(v.statuses, id)
	} else {
		st := Status{Rev: ev.Pair.Rev}
		if err := Unmarshal(ev.Pair.Value, &st); err != nil {
			return fmt.Errorf("read %s: %w: %w", ev.Pair.Key, err, errdefs.ErrDataLoss)
		}
		v.statuses[id] = st
	}
	v.joinStatus(id)
	return nil
}

// joinStatus attaches a task's status.
func (v *View) joinStatus(id string) {
	t := v.Tasks[id]
	if t == nil {
		return
	}
	changed := *t
	changed.SetStatus(v.statuses[id])
	v.Tasks[id] = &changed
}

// Orphans returns the IDs of statuses without a task, written while the task was being deleted.
func (v *View) Orphans() []string {
	var ids []string
	for id := range v.statuses {
		if v.Tasks[id] == nil {
			ids = append(ids, id)
		}
	}
	return ids
}
