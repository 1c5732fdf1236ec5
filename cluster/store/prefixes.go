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
	go ps.forward(ctx, in, out)
	return out, nil
}

// maxGathered is how many events forward gathers for a busy consumer. Further ones wait in the store, which can fold them.
const maxGathered = 10_000

// forward passes on the events of the prefixes. It goes on reading while the consumer is busy. Otherwise each layer of the store would
// hold a batch, and a consumer that works after each would always be several batches behind.
func (ps Prefixes) forward(ctx context.Context, in <-chan []Event, out chan<- []Event) {
	defer close(out)
	send := func(batch []Event) {
		select {
		case out <- batch:
		case <-ctx.Done():
		}
	}
	own := func(batch []Event) []Event {
		return slices.DeleteFunc(slices.Clone(batch), func(e Event) bool { return ps.lack(e.Pair.Key) })
	}

	present, isOpen := <-in
	if !isOpen {
		return
	}
	send(own(present)) // by itself, and even if it is empty

	var gathered []Event
	for ctx.Err() == nil {
		source, sink := in, out
		if len(gathered) == 0 {
			sink = nil
		} else if len(gathered) >= maxGathered {
			source = nil
		}

		select {
		case batch, isOpen := <-source:
			if !isOpen {
				if len(gathered) > 0 {
					send(gathered)
				}
				return
			}
			gathered = append(gathered, own(batch)...)
		case sink <- gathered:
			gathered = nil
		case <-ctx.Done():
		}
	}
}
