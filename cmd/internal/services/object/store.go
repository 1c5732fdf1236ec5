package object

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"

	"github.com/containerd/errdefs"

	"github.com/minictl/minictl/cluster/data/keyspace"
	"github.com/minictl/minictl/cluster/store"
)

// Key prefixes in the store, each followed by an ID.
const (
	KeyService = keyspace.ServicePrefix
	KeyTask    = keyspace.TaskPrefix
	KeyStatus  = keyspace.StatusPrefix
	KeySecret  = keyspace.SecretPrefix
	KeyConfig  = keyspace.ConfigPrefix
	// KeyConfigData, followed by a config ID, holds the raw data. Encoded as JSON, the largest config would not fit in
	// a transaction.
	KeyConfigData = keyspace.ConfigDataPrefix
)

// KeyNames is rewritten by every change to the names of services, secrets or configs, or to published ports. A
// condition on its revision makes a uniqueness check atomic.
const KeyNames = keyspace.ServiceNames

// Services returns all services from the local replica, or from the leader if fresh is set.
func Services(ctx context.Context, s store.Store, fresh bool) ([]*Service, error) {
	return list(ctx, s, KeyService, fresh, placeService)
}

func placeService(v *Service, p store.Pair) { v.setRev(p.Rev) }

// SecretVersions returns all secrets, also those whose content was replaced.
func SecretVersions(ctx context.Context, s store.Store, fresh bool) ([]*Secret, error) {
	return list(ctx, s, KeySecret, fresh, func(v *Secret, p store.Pair) { v.Rev = p.Rev })
}

// ConfigVersions returns all configs with their data, also those whose content was replaced.
func ConfigVersions(ctx context.Context, s store.Store, fresh bool) ([]*Config, error) {
	configs, err := list(ctx, s, KeyConfig, fresh, func(v *Config, p store.Pair) { v.Rev = p.Rev })
	if err != nil {
		return nil, err
	}

	pairs, _, err := s.Range(ctx, KeyConfigData, fresh)
	if err != nil {
		return nil, fmt.Errorf("read %s: %w", KeyConfigData, err)
	}

	data := make(map[string][]byte, len(pairs))
	for _, p := range pairs {
		data[p.Key[len(KeyConfigData):]] = p.Value
	}

	for _, c := range configs {
		c.Spec.Data = data[c.ID]
	}

	// One without its data's key was removed between the two reads.
	return slices.DeleteFunc(configs, func(c *Config) bool { _, there := data[c.ID]; return !there }), nil
}

// Tasks returns all tasks with their statuses.
func Tasks(ctx context.Context, s store.Store, fresh bool) ([]*Task, error) {
	statuses, err := list(ctx, s, KeyStatus, fresh, placeStatus)
	if err != nil {
		return nil, err
	}
	tasks, err := list(ctx, s, KeyTask, fresh, placeTask)
	if err != nil {
		return nil, err
	}
	return withStatuses(tasks, statuses), nil
}

func placeTask(v *Task, p store.Pair)    { v.Rev = p.Rev }
func placeStatus(v *keyed, p store.Pair) { v.id, v.Rev = p.Key[len(KeyStatus):], p.Rev }

// withStatuses gives each task its status.
func withStatuses(tasks []*Task, statuses []*keyed) []*Task {
	byID := make(map[string]Status, len(statuses))
	for _, st := range statuses {
		byID[st.id] = st.Status
	}
	for _, t := range tasks {
		t.SetStatus(byID[t.ID])
	}
	return tasks
}

// keyed is a status with its task's ID.
type keyed struct {
	Status
	id string
}

func list[T any](ctx context.Context, s store.Store, prefix string, fresh bool, place func(*T, store.Pair)) ([]*T, error) {
	pairs, _, err := s.Range(ctx, prefix, fresh)
	if err != nil {
		return nil, fmt.Errorf("read %s: %w", prefix, err)
	}
	out := make([]*T, 0, len(pairs))
	for _, p := range pairs {
		v, err := decodePair(p, place)
		if err != nil {
			return nil, err
		}
		out = append(out, v)
	}
	return out, nil
}

func decodePair[T any](p store.Pair, place func(*T, store.Pair)) (*T, error) {
	v := new(T)
	if err := Unmarshal(p.Value, v); err != nil {
		return nil, fmt.Errorf("read %s: %w: %w", p.Key, err, errdefs.ErrDataLoss)
	}
	place(v, p)
	return v, nil
}

// PutConfig encodes a new config for a transaction. Its data never changes.
func PutConfig(c *Config) ([]store.Op, error) {
	rest := *c
	rest.Spec.Data = nil
	op, err := Put(KeyConfig+c.ID, rest)
	return []store.Op{op, {Key: KeyConfigData + c.ID, Value: c.Spec.Data}}, err
}

// Put encodes an object for a transaction.
func Put(key string, v any) (store.Op, error) {
	b, err := json.Marshal(v)
	if err != nil {
		return store.Op{}, fmt.Errorf("encode %s: %w", key, err)
	}
	return store.Op{Key: key, Value: b}, nil
}
