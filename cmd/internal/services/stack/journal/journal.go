// Package journal keeps the list of a stack's changes in the cluster's store.
//
// Each entry has a key of its own. So adding one needs no condition, and can be part of any transaction.
package journal

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"

	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/untrusted"
	"github.com/minictl/minictl/cmd/internal/services/object"
)

// maxText bounds a summary or a release's error, in bytes.
const maxText = 500

// Journal is one stack's entries, as this host's copy of the store had them.
type Journal struct {
	prefix  string
	entries []store.Pair // sorted by key, and thus by time
}

// Load reads a stack's journal.
func Load(ctx context.Context, s store.Store, stack string) (Journal, error) {
	prefix := object.KeyChange + stack + "/"
	entries, _, err := s.Range(ctx, prefix, store.ReadLocal)
	return Journal{prefix: prefix, entries: entries}, err
}

// Changes returns the entries, oldest first. It leaves damaged ones out.
func (j Journal) Changes() (changes []api.StackChange) {
	for _, entry := range j.entries {
		var change api.StackChange
		if err := json.Unmarshal(entry.Value, &change); err == nil {
			changes = append(changes, change)
		}
	}
	return changes
}

// Add returns the operations that add the changes which the journal lacks, and drop its oldest entries beyond api.ChangesKept.
func (j Journal) Add(changes ...api.StackChange) ([]store.Op, error) {
	var ops []store.Op
	for _, change := range changes {
		key := j.keyOf(change)
		if slices.ContainsFunc(j.entries, func(entry store.Pair) bool { return entry.Key == key }) {
			continue
		}
		put, err := object.Put(key, shortened(change))
		if err != nil {
			return nil, err
		}
		ops = append(ops, put)
	}

	surplus := max(0, len(j.entries)+len(ops)-api.ChangesKept)
	return append(ops, deletions(untrusted.First(j.entries, surplus))...), nil
}

// Clear returns the operations that delete the journal.
func (j Journal) Clear() []store.Op { return deletions(j.entries) }

// keyOf includes a release's number, because the first two releases of an adopted stack have the same time.
func (j Journal) keyOf(change api.StackChange) string {
	key := fmt.Sprintf("%s%016x", j.prefix, uint64(change.Time.UnixNano()))
	if change.Release != nil {
		key += fmt.Sprint("-", change.Release.Number)
	}
	return key
}

// shortened keeps only what a listing shows.
func shortened(change api.StackChange) api.StackChange {
	change.Summary = untrusted.Clip(change.Summary, maxText)
	if r := change.Release; r != nil {
		change.Release = &api.Release{
			Number: r.Number, State: r.State, Time: r.Time, Author: r.Author, Revision: r.Revision, From: r.From, Routes: r.Routes,
			Error: untrusted.Clip(r.Error, maxText),
		}
	}
	return change
}

func deletions(entries []store.Pair) (ops []store.Op) {
	for _, entry := range entries {
		ops = append(ops, store.Op{Key: entry.Key, Delete: true})
	}
	return ops
}
