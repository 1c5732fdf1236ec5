package kinds

import (
	"bytes"
	"context"
	"errors"
	"slices"
	"strings"

	"github.com/minictl/minictl/cluster/store"
)

// MergeFunc copies a key from the abandoned partition of a split cluster into the store, or returns why it cannot. left
// holds that partition's unmerged values by key. The string result names the object for messages.
type MergeFunc func(ctx context.Context, key string, left map[string][]byte) (what string, err error)

// ErrReplaced is why an object's changes are lost if the cluster has that object too.
var ErrReplaced = errors.New("its changes there were replaced by the cluster's version")

// MergedPrefixes returns the prefixes of the Merged kinds.
func (t Table) MergedPrefixes() (prefixes []string) {
	for _, k := range t {
		if k.Takeover == Merged {
			prefixes = append(prefixes, k.Key)
		}
	}
	return prefixes
}

// Merge calls the MergeFunc of a key's kind. Without one, it writes the value as it is, unless the key or the name is taken.
func (t Table) Merge(ctx context.Context, s store.Store, key string, left map[string][]byte) (what string, err error) {
	k := t.Of(key)
	if k.Merge != nil {
		return k.Merge(ctx, key, left)
	}

	own := store.Pair{Key: key, Value: left[key]}
	name := k.Object(own).Name

	_, err = store.Update(ctx, s, func() (store.Txn, error) {
		all, _, err := s.Range(ctx, "", true) // kinds with one noun share their names
		i := slices.IndexFunc(all, func(p store.Pair) bool { return p.Key == key })
		namesake := func(p store.Pair) bool {
			other := t.Of(p.Key)
			return other.Noun == k.Noun && strings.EqualFold(other.Object(p).Name, name)
		}

		switch {
		case err != nil || i >= 0 && bytes.Equal(all[i].Value, own.Value): // another host has carried it over
			return store.Txn{}, err
		case i >= 0:
			return store.Txn{}, ErrReplaced
		case slices.ContainsFunc(all, namesake):
			return store.Txn{}, errors.New("the cluster has another one of that name")
		}
		return store.Txn{If: []store.Cond{{Key: key}}, Then: []store.Op{{Key: key, Value: own.Value}}}, nil
	})
	return k.Noun + " " + name, err
}
