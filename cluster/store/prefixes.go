package store

import (
	"context"
	"slices"
	"strings"
)

// Prefixes are read and watched as one, so that their pairs come from one state and their events in one order.
type Prefixes []string

// common returns the longest prefix that all of ps share. ps must not be empty.
func (ps Prefixes) common() string {
	prefix := ps[0]
	for _, p := range ps {
		for !strings.HasPrefix(p, prefix) {
			prefix = prefix[:len(prefix)-1]
		}
	}
	return prefix
}

func (ps Prefixes) lack(key string) bool {
	return !slices.ContainsFunc(ps, func(p string) bool { return strings.HasPrefix(key, p) })
}

// Range is Store.Range for all prefixes.
func (ps Prefixes) Range(ctx context.Context, s Store, fresh bool) ([]Pair, Revision, error) {
	pairs, rev, err := s.Range(ctx, ps.common(), fresh)
	return slices.DeleteFunc(slices.Clone(pairs), func(p Pair) bool { return ps.lack(p.Key) }), rev, err
}

// Watch is Store.Watch for all prefixes.
func (ps Prefixes) Watch(ctx context.Context, s Store) (<-chan []Event, error) {
	in, err := s.Watch(ctx, ps.common())
	if err != nil {
		return nil, err
	}

	out := make(chan []Event)
	go func() {
		defer close(out)

		first := true // the first batch is the present state, and is sent even if it is empty
		for batch := range in {
			if batch = slices.DeleteFunc(slices.Clone(batch), func(e Event) bool { return ps.lack(e.Pair.Key) }); len(batch) == 0 && !first {
				continue
			}

			select {
			case out <- batch:
				first = false
			case <-ctx.Done():
				return
			}
		}
	}()
	return out, nil
}
