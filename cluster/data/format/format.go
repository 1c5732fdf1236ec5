// Package format defines the record that says which release a cluster's store belongs to.
package format

import (
	"context"
	"encoding/json"
	"fmt"

	"github.com/containerd/errdefs"

	"github.com/minictl/minictl/cluster/data/keyspace"
	"github.com/minictl/minictl/cluster/data/node"
	"github.com/minictl/minictl/cluster/store"
)

// Record is the value of keyspace.Format. A store without that key has the zero Record.
type Record struct {
	// Protocol is that of the release which the cluster runs. Raising it is the step of an upgrade after which no host goes back.
	Protocol int `json:"protocol"`
	// Migrations counts the migrations that have been run on the store.
	Migrations int `json:"migrations"`
}

// Read returns a store's record, and a condition that holds while the record is unchanged.
func Read(ctx context.Context, s store.Store, fresh bool) (Record, store.Cond, error) {
	var record Record
	unchanged, err := store.GetJSON(ctx, s, keyspace.Format, fresh, &record)
	return record, unchanged, err
}

// Write replaces a store's record, if the condition from Read still holds.
func Write(ctx context.Context, s store.Store, record Record, unchanged store.Cond) error {
	return store.PutJSON(ctx, s, []store.Cond{unchanged}, map[string]any{keyspace.Format: record})
}

// Check returns an error if an encoded Record is of a later protocol than this release's. Such a store must not be used.
func Check(value []byte) error {
	var record Record
	if err := json.Unmarshal(value, &record); err != nil {
		return fmt.Errorf("decode the format of the cluster's state: %w: %w", err, errdefs.ErrDataLoss)
	}
	if record.Protocol > node.Protocol {
		return fmt.Errorf("the cluster's state belongs to a newer minictl, of protocol %d: install the cluster's version on this host, "+
			"and run `minictl daemon switch`: %w", record.Protocol, errdefs.ErrFailedPrecondition)
	}
	return nil
}
