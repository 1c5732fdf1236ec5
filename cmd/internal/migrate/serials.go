package migrate

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"time"

	"github.com/minictl/minictl/cluster/store"
)

// numberServices gives a serial to each service that lacks one, and keeps the services' order, which decides conflicts of routes.
// Those without a serial came first, ordered by their dates.
func numberServices(ctx context.Context, c Cluster) error {
	type service struct {
		Serial  uint64    `json:"serial"`
		Created time.Time `json:"created"`
		pair    store.Pair
	}

	pairs, _, err := c.Store.Range(ctx, "service/", store.ReadFromLeader)
	if err != nil {
		return fmt.Errorf("read services: %w", err)
	}
	var services []service
	for _, pair := range pairs {
		if s := (service{pair: pair}); json.Unmarshal(pair.Value, &s) == nil {
			services = append(services, s)
		}
	}
	slices.SortFunc(services, func(a, b service) int {
		return cmp.Or(cmp.Compare(a.Serial, b.Serial), a.Created.Compare(b.Created), cmp.Compare(a.pair.Key, b.pair.Key))
	})
	if len(services) == 0 || services[0].Serial > 0 {
		return nil
	}

	serials := make([]uint64, len(services))
	last := uint64(0)
	for i, s := range services {
		last = max(last+1, s.Serial)
		serials[i] = last
	}

	// Serials only grow, and the last service is written first, so the order holds after each write.
	for i, s := range slices.Backward(services) {
		record, _ := decodeTree(s.pair.Value)
		if s.Serial == serials[i] || record == nil {
			continue
		}

		record["serial"] = serials[i]
		txn := store.Txn{If: []store.Cond{{Key: s.pair.Key, Rev: s.pair.Rev}}, Then: []store.Op{{Key: s.pair.Key, Value: record.encode()}}}
		if _, err := c.Store.Txn(ctx, txn); err != nil {
			return fmt.Errorf("write %s: %w", s.pair.Key, err)
		}
	}
	return nil
}
