package takeover

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"sync"

	"github.com/minictl/minictl/cluster/data/format"
	"github.com/minictl/minictl/cluster/data/keyspace"
	"github.com/minictl/minictl/cluster/data/statedir"
	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/runtime/atomicfile"
)

// A host that rejoins after a `cluster recover` abandons the store of its part of the split cluster (its partition). It
// keeps that store's objects in a file until they are merged into the new store. An epoch names one such store.

// Leftover is a stored object from a partition that this host has abandoned.
type Leftover struct {
	store.Pair

	Epoch    string        `json:"epoch,omitempty"`  // the abandoned epoch
	Forked   bool          `json:"forked,omitempty"` // written after the two stores diverged, so Rev cannot be compared
	Format   format.Record `json:"format,omitzero"`  // of the store that it comes from, or after its migration
	listedIn string        // the epoch in which Unmerged returned it
}

// isNode reports whether p is a node's record, name or spec.
func (p Leftover) isNode() bool { return strings.HasPrefix(p.Key, keyspace.AllNodePrefixes) }

func (p Leftover) is(o Leftover) bool {
	return p.Key == o.Key && p.Rev == o.Rev && p.Epoch == o.Epoch
}

// Stash is a file of leftovers. It is safe for concurrent use.
type Stash struct {
	path string
	mu   sync.Mutex // serializes Update
}

// NewStash returns the stash at path. The file exists only while there are leftovers.
func NewStash(path string) *Stash { return &Stash{path: path} }

// Load returns all leftovers.
func (s *Stash) Load() ([]Leftover, error) {
	b, err := os.ReadFile(s.path)
	if errors.Is(err, os.ErrNotExist) {
		return nil, nil
	}

	var out []Leftover
	if err == nil {
		err = json.Unmarshal(b, &out)
	}
	if err != nil {
		return nil, fmt.Errorf("read the abandoned partition's objects: %w", err)
	}
	return out, nil
}

// Update atomically replaces the leftovers with the result of change.
func (s *Stash) Update(change func([]Leftover) []Leftover) error {
	s.mu.Lock()
	defer s.mu.Unlock()

	list, err := s.Load()
	if err != nil {
		return err
	}
	if list = change(list); len(list) == 0 {
		return statedir.RemoveFile(s.path)
	}

	b, err := json.Marshal(list)
	if err != nil {
		return fmt.Errorf("save the abandoned partition's objects: %w", err)
	}
	return atomicfile.Write(s.path, b)
}

// Replace replaces the leftovers of epoch with pairs. Leftovers of other epochs stay, unless pairs has the same key.
// shared is the last revision that the old and the new store have in common; later pairs are marked Forked.
func (s *Stash) Replace(epoch string, pairs []store.Pair, shared store.Revision, form format.Record) error {
	return s.Update(func(old []Leftover) []Leftover {
		old = slices.DeleteFunc(old, func(o Leftover) bool {
			return o.Epoch == epoch || slices.ContainsFunc(pairs, func(p store.Pair) bool { return p.Key == o.Key })
		})
		for _, p := range pairs {
			old = append(old, Leftover{Pair: p, Epoch: epoch, Forked: p.Rev > shared, Format: form})
		}
		return old
	})
}

// swap replaces leftovers of one epoch with their migrated form. It does nothing if another caller has been faster.
func (s *Stash) swap(before, after []Leftover) error {
	return s.Update(func(old []Leftover) []Leftover {
		isBehind := func(p Leftover) bool { return p.Epoch == before[0].Epoch && p.Format == before[0].Format }
		if !slices.ContainsFunc(old, isBehind) {
			return old
		}
		return append(slices.DeleteFunc(old, isBehind), after...)
	})
}

func (s *Stash) remove(gone []Leftover) error {
	return s.Update(func(old []Leftover) []Leftover { return without(old, gone) })
}

func without(list, gone []Leftover) []Leftover {
	return slices.DeleteFunc(list, func(p Leftover) bool { return slices.ContainsFunc(gone, p.is) })
}
