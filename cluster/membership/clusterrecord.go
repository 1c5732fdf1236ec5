package membership

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"

	"github.com/containerd/errdefs"

	"github.com/minictl/minictl/cluster/component/core"
	"github.com/minictl/minictl/cluster/data/keyspace"
	"github.com/minictl/minictl/cluster/store"
)

// clusterRecord identifies the cluster that lives in an external store such as etcd. Its key is keyspace.Cluster.
type clusterRecord struct {
	Cluster string `json:"cluster"`
	Epoch   string `json:"epoch"` // the generation of the store
}

// nestedRecord is the stored form of a clusterRecord. The nesting keeps out versions of minictl that are older than
// node.OldestProtocol. A host joins by writing to the external store itself, so no member can refuse it. But those
// versions expect the fields at the top level, and stop when they do not find them.
type nestedRecord struct {
	Options   clusterRecord `json:"options"`
	Encrypted clusterRecord `json:"encrypted,omitzero"` // an earlier form, which is read but never written
}

// decodeClusterRecord decodes both the nested forms and the flat form of earlier releases.
func decodeClusterRecord(data []byte) (clusterRecord, error) {
	var forms struct {
		clusterRecord
		nestedRecord
	}
	if err := json.Unmarshal(data, &forms); err != nil {
		return clusterRecord{}, fmt.Errorf("decode the cluster's identity: %w: %w", err, errdefs.ErrDataLoss)
	}

	record := cmp.Or(forms.Options, forms.Encrypted, forms.clusterRecord)
	if record.Cluster == "" || record.Epoch == "" {
		return clusterRecord{}, fmt.Errorf("decode the cluster's identity: it is incomplete: %w", errdefs.ErrDataLoss)
	}
	return record, nil
}

// migrateClusterRecord rewrites the flat record of an earlier release in the nested form.
func migrateClusterRecord(ctx context.Context, s store.Store) error {
	ctx, cancel := context.WithTimeout(ctx, core.OperationTimeout)
	defer cancel()

	var flat clusterRecord
	ifUnchanged, err := store.GetJSON(ctx, s, keyspace.Cluster, store.ReadFromLeader, &flat)
	if err != nil {
		return err
	}
	if flat.Cluster == "" {
		return nil // there is no flat record
	}
	return store.PutJSON(ctx, s, []store.Cond{ifUnchanged}, map[string]any{keyspace.Cluster: nestedRecord{Options: flat}})
}
