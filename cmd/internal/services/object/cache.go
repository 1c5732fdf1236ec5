package object

import (
	"bytes"
	"context"
	"fmt"
	"sync"

	"github.com/minictl/minictl/cluster/store"
)

// ServiceCache is for loops that read all services again and again: it decodes each version of a service once. The zero value is ready.
type ServiceCache struct {
	mu   sync.Mutex
	last map[string]decoded // by key
}

type decoded struct {
	store.Pair
	service *Service
}

// Services is like the function of that name, but the caller must not change the services.
func (c *ServiceCache) Services(ctx context.Context, s store.Store, fresh bool) ([]*Service, error) {
	pairs, _, err := s.Range(ctx, KeyService, fresh)
	if err != nil {
		return nil, fmt.Errorf("read %s: %w", KeyService, err)
	}

	c.mu.Lock()
	defer c.mu.Unlock()

	out, now := make([]*Service, len(pairs)), make(map[string]decoded, len(pairs))
	for i, p := range pairs {
		d := c.last[p.Key]
		if d.Rev != p.Rev || !bytes.Equal(d.Value, p.Value) { // a restored store has used the revision for something else
			d.Pair = p
			if d.service, err = decodePair(p, placeService); err != nil {
				return nil, err
			}
		}
		out[i], now[p.Key] = d.service, d
	}
	c.last = now
	return out, nil
}
