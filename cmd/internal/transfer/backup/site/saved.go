package site

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"

	"github.com/minictl/minictl/cluster/data/keyring"
	"github.com/minictl/minictl/cluster/data/keyspace"
	"github.com/minictl/minictl/cluster/data/kinds"
	"github.com/minictl/minictl/cluster/data/node"
	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/runtime/volume"
)

// Saved is a manifest as a backup has it. Its services, bindings and records have the form of the release that took the backup.
type Saved struct {
	Manifest
	// These hide the manifest's fields. Today's types would drop what only a migration knows.
	Services []json.RawMessage `json:"services"`
	Bindings []json.RawMessage `json:"bindings"`
}

// Decode reads a backup's manifest, and gives its volumes today's form. It refuses one of a later release.
func Decode(encoded []byte, migrate func(*volume.Volume)) (*Saved, error) {
	saved := &Saved{}
	err := json.Unmarshal(encoded, saved)
	if saved.Format > Format || saved.StoreFormat.Protocol > node.Protocol {
		return nil, errors.New("a later release has written it: upgrade minictl")
	}
	for _, copied := range saved.Copies {
		for i := range copied.Volumes {
			migrate(&copied.Volumes[i].Volume)
		}
	}
	return saved, err
}

// Open decrypts a value of the backup, with the keys of the cluster that took it.
func (s *Saved) Open(sealed []byte) ([]byte, error) {
	id, err := keyring.KeyOf(sealed)
	if err != nil {
		return nil, err
	}
	for _, key := range s.Keys {
		if key.ID() == id {
			return key.Open(sealed)
		}
	}
	return nil, fmt.Errorf("decrypt secret: the backup lacks the key %s", id)
}

// Migrated returns the manifest in today's form. migrate gets the keys as the store had them, with its format. Of the result, only the
// kinds that a backup has are kept, which that format is not.
func (s *Saved) Migrated(
	ctx context.Context, table kinds.Table, migrate func(context.Context, []store.Pair) ([]store.Pair, error),
) (*Manifest, error) {
	pairs, err := s.pairs()
	if err != nil {
		return nil, err
	}
	if pairs, err = migrate(ctx, pairs); err != nil {
		return nil, err
	}

	m := s.Manifest
	return &m, m.setRecords(recordsOf(pairs), table)
}

func (s *Saved) pairs() ([]store.Pair, error) {
	storeFormat, _ := json.Marshal(s.StoreFormat) // only numbers
	pairs := []store.Pair{{Key: keyspace.Format, Value: storeFormat}}
	for _, record := range s.Records {
		pairs = append(pairs, store.Pair{Key: record.Key, Value: record.Value})
	}

	for _, encoded := range s.Services {
		var service struct {
			ID string `json:"id"`
		}
		if err := json.Unmarshal(encoded, &service); err != nil {
			return nil, fmt.Errorf("read a service: %w", err)
		}
		pairs = append(pairs, store.Pair{Key: object.KeyService + service.ID, Value: encoded})
	}
	for _, encoded := range s.Bindings {
		var binding object.Binding
		if err := json.Unmarshal(encoded, &binding); err != nil {
			return nil, fmt.Errorf("read a binding: %w", err)
		}
		pairs = append(pairs, store.Pair{Key: binding.Key(), Value: encoded})
	}
	return pairs, nil
}
