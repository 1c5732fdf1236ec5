package membership

import (
	"encoding/json"
	"fmt"

	"github.com/containerd/errdefs"
)

// clusterRecord identifies the cluster that lives in an external store such as etcd. Its key is keyspace.Cluster.
type clusterRecord struct {
	Cluster string `json:"cluster"`
	Epoch   string `json:"epoch"` // the generation of the store
}

// storedClusterRecord is the stored form of a clusterRecord.
type storedClusterRecord struct {
	Options clusterRecord `json:"options"`
}

func decodeClusterRecord(data []byte) (clusterRecord, error) {
	var stored storedClusterRecord
	if err := json.Unmarshal(data, &stored); err != nil {
		return clusterRecord{}, fmt.Errorf("decode the cluster's identity: %w: %w", err, errdefs.ErrDataLoss)
	}
	if stored.Options.Cluster == "" || stored.Options.Epoch == "" { // no loss of data, since the store's migrations may be under way
		return clusterRecord{}, fmt.Errorf("decode the cluster's identity: it is incomplete: %w", errdefs.ErrFailedPrecondition)
	}
	return stored.Options, nil
}
