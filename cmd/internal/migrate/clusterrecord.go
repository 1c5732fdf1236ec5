package migrate

import (
	"cmp"
	"context"

	"github.com/minictl/minictl/cluster/store"
)

// nestClusterRecord moves the identity of a cluster in an external store below "options". The releases without a protocol number
// wrote it at the top level, or below "encrypted".
func nestClusterRecord(ctx context.Context, c Cluster) error {
	const key = "cluster"
	type identity struct {
		Cluster string `json:"cluster"`
		Epoch   string `json:"epoch"`
	}
	var stored struct {
		identity
		Encrypted identity `json:"encrypted"`
		Options   identity `json:"options"`
	}
	unchanged, err := store.GetJSON(ctx, c.Store, key, store.ReadFromLeader, &stored)
	if err != nil {
		return err
	}

	found := cmp.Or(stored.Options, stored.Encrypted, stored.identity)
	if found == stored.Options { // also if there is no record
		return nil
	}
	return store.PutJSON(ctx, c.Store, []store.Cond{unchanged}, map[string]any{key: map[string]identity{"options": found}})
}
