package object

import (
	"bytes"
	"context"
	"fmt"
	"sync"

	"github.com/minictl/minictl/cluster/store"
)

// ServiceCache is for loops that read all services again and again: it decodes each version of a service once. The zero value is ready.
type ServiceCache struct{ services decodeCache[Service] }

// Services is like the function of that name, but the caller must not change the services.
func (c *ServiceCache) Services(ctx context.Context, s store.Store, fresh bool) ([]*Service, error) {
	return c.services.list(ctx, s, KeyService, fresh, decoder(placeService))
}

// TaskCache is ServiceCache for tasks.
type TaskCache struct {
	tasks    decodeCache[Task]
	statuses decodeCache[keyed]
}

// Tasks is like the function of that name, but the caller must not change what the tasks' fields refer to.
func (c *TaskCache) Tasks(ctx context.Context, s store.Store, fresh bool) ([]*Task, error) {
	statuses, err := c.statuses.list(ctx, s, KeyStatus, fresh, decoder(placeStatus))
	if err != nil {
		return nil, err
	}
	tasks, err := c.tasks.list(ctx, s, KeyTask, fresh, decoder(placeTask))
	if err != nil {
		return nil, err
	}

	for i, t := range tasks {
		tasks[i] = new(*t)
	}
	return withStatuses(tasks, statuses), nil
}

// ReleaseCache is ServiceCache for releases.
type ReleaseCache struct{ releases decodeCache[Release] }

// Releases is like the function of that name, but the caller must not change the releases.
func (c *ReleaseCache) Releases(ctx context.Context, s store.Store, fresh bool) ([]*Release, error) {
	return c.releases.list(ctx, s, KeyRelease, fresh, unpackRelease)
}

func decoder[T any](place func(*T, store.Pair)) func(store.Pair) (*T, error) {
	return func(p store.Pair) (*T, error) { return decodePair(p, place) }
}

// decodeCache remembers the objects below one prefix.
type decodeCache[T any] struct {
	mu   sync.Mutex
	last map[string]decoded[T] // by key
}

type decoded[T any] struct {
	store.Pair
	object *T
}

// list is like the function of that name, but decodes only the values that have changed since its last call.
func (c *decodeCache[T]) list(
	ctx context.Context, s store.Store, prefix string, fresh bool, decode func(store.Pair) (*T, error),
) ([]*T, error) {
	pairs, _, err := s.Range(ctx, prefix, fresh)
	if err != nil {
		return nil, fmt.Errorf("read %s: %w", prefix, err)
	}

	c.mu.Lock()
	defer c.mu.Unlock()

	out, now := make([]*T, len(pairs)), make(map[string]decoded[T], len(pairs))
	for i, p := range pairs {
		d := c.last[p.Key]
		if d.Rev != p.Rev || !bytes.Equal(d.Value, p.Value) { // a restored store has used the revision for something else
			d.Pair = p
			if d.object, err = decode(p); err != nil {
				return nil, err
			}
		}
		out[i], now[p.Key] = d.object, d
	}
	c.last = now
	return out, nil
}
