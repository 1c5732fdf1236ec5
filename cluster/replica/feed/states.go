package feed

import (
	"context"
	"slices"
	"sync"

	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cluster/store/history"
)

// states caches the content of a manager's store. The manager streams changes to each worker, and the cache lets all
// those streams share one read and one comparison.
type states struct {
	mu     sync.Mutex
	latest *state // the state that was read last; serial is its number
	serial int
}

// state is the whole store at one moment.
type state struct {
	src    Source
	serial int
	index  uint64           // the last applied log entry, which may have changed nothing
	rev    store.Revision   // the last log entry that changed a key
	at     history.Position // identifies the transactions that have led to this state
	pairs  []store.Pair

	changes map[int]change // since earlier states, by their serial; guarded by states.mu
}

// change is the difference between two states.
type change struct {
	put  []store.Pair
	del  []string
	keys []string // the keys of put and del
}

// at returns the state at an index that src has applied, or a later one.
func (ss *states) at(ctx context.Context, src Source, index uint64) (*state, error) {
	ss.mu.Lock()
	defer ss.mu.Unlock()

	if s := ss.latest; s != nil && s.src == src && s.index == index {
		return s, nil
	}

	at := src.Position()
	pairs, rev, err := src.Range(ctx, "", false)
	if err != nil {
		return nil, err
	}

	ss.serial++
	// Revisions are log indexes. rev is beyond index if src has applied more since the caller looked.
	ss.latest = &state{src: src, serial: ss.serial, index: max(index, uint64(rev)), rev: rev, at: at, pairs: pairs, changes: map[int]change{}}
	return ss.latest, nil
}

// between returns the difference from one state to a later one. The result is cached, and must not be modified.
func (ss *states) between(was, now *state) change {
	ss.mu.Lock()
	defer ss.mu.Unlock()

	c, known := now.changes[was.serial]
	if !known {
		c.put, c.del = diff(was.pairs, now.pairs)
		c.keys = slices.Clone(c.del)
		for _, p := range c.put {
			c.keys = append(c.keys, p.Key)
		}
		now.changes[was.serial] = c
	}
	return c
}
