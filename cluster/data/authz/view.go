package authz

import (
	"maps"
	"slices"
	"sort"
	"strings"

	"github.com/minictl/minictl/cluster/data/keyspace"
	"github.com/minictl/minictl/cluster/data/node"
	"github.com/minictl/minictl/cluster/store"
)

// Sealer encrypts secrets for one worker.
type Sealer interface {
	// Reseal re-encrypts for the worker a secret that the cluster's key has encrypted. It fails at once if this host
	// lacks the cluster's key.
	Reseal(sealed []byte) ([]byte, error)
}

// View filters successive states of the store down to the keys that one worker may read. It is not safe for concurrent
// use.
type View struct {
	Worker node.ID

	policy Policy
	sealer Sealer
	state  []store.Pair

	filters       []*cachedFilter // one for each rule that has a Filter
	runningFilter *cachedFilter   // Reseal caches its results in it
}

// cachedFilter is a Rule with the last result of its Filter.
type cachedFilter struct {
	Rule
	pairs []store.Pair

	// sealed and sealedBefore map each input to its ciphertext, for this run of the filter and the previous one.
	// Encryption is randomized, so without this cache a secret would look changed in every state.
	sealed, sealedBefore map[string][]byte
	incomplete           bool // a secret could not be encrypted, and is missing from pairs
}

// NewView returns the view of a worker.
func (p Policy) NewView(worker node.ID, sealer Sealer) *View {
	v, rules := &View{Worker: worker, policy: p, sealer: sealer}, slices.Sorted(maps.Keys(p))
	for _, key := range rules {
		rule := p[key]
		if rule.Filter == nil {
			continue
		}

		if rule.Reads == nil {
			rule.Reads = slices.DeleteFunc(slices.Clone(rules), func(key string) bool { return p[key].Read != Filtered })
		}
		v.filters = append(v.filters, &cachedFilter{Rule: rule})
	}
	return v
}

// ReadablePairs returns the pairs that the worker may read of state, which is a whole store. Both are sorted by key.
func (v *View) ReadablePairs(state []store.Pair) []store.Pair {
	v.state = state

	out := slices.DeleteFunc(slices.Clone(state), func(p store.Pair) bool { return !v.IsReadableAsStored(p.Key) })
	for _, f := range v.filters {
		out = append(out, v.runFilter(f)...)
	}
	slices.SortFunc(out, byKey)
	return out
}

// IsReadableAsStored reports whether the worker may read a key without a filter.
func (v *View) IsReadableAsStored(key string) bool {
	kind := keyspace.Kind(key)
	read := v.policy[kind].Read
	return read == Public || read == Own && key[len(kind):] == string(v.Worker)
}

// Refilter moves on to a state in which some keys have changed, and runs the filters that read them. It returns their last results
// and their new ones, each sorted by key.
func (v *View) Refilter(state []store.Pair, changed []string) (oldPairs, newPairs []store.Pair) {
	v.state = state

	for _, f := range v.filters {
		reads := func(key string) bool {
			return slices.ContainsFunc(f.Reads, func(read string) bool { return strings.HasPrefix(key, read) })
		}
		if f.incomplete || slices.ContainsFunc(changed, reads) {
			oldPairs = append(oldPairs, f.pairs...)
			newPairs = append(newPairs, v.runFilter(f)...)
		}
	}

	slices.SortFunc(oldPairs, byKey)
	slices.SortFunc(newPairs, byKey)
	return oldPairs, newPairs
}

func (v *View) runFilter(f *cachedFilter) []store.Pair {
	f.sealed, f.sealedBefore, f.incomplete = map[string][]byte{}, f.sealed, false
	v.runningFilter = f
	f.pairs = slices.SortedFunc(slices.Values(f.Filter(v)), byKey)
	return f.pairs
}

func byKey(a, b store.Pair) int { return strings.Compare(a.Key, b.Key) }

// Incomplete reports whether the last result lacks a secret, so that the same state is worth another try.
func (v *View) Incomplete() bool {
	return slices.ContainsFunc(v.filters, func(f *cachedFilter) bool { return f.incomplete })
}

// Range returns the pair with that key or, if key ends in a slash, all pairs below it. The caller must not change them.
func (v *View) Range(key string) []store.Pair {
	rest := v.state[sort.Search(len(v.state), func(i int) bool { return v.state[i].Key >= key }):]

	matches := func(p store.Pair) bool { return p.Key == key }
	if strings.HasSuffix(key, "/") {
		matches = func(p store.Pair) bool { return strings.HasPrefix(p.Key, key) }
	}
	return rest[:sort.Search(len(rest), func(i int) bool { return !matches(rest[i]) })]
}

// Reseal encrypts for the worker a secret that is encrypted with the cluster's key. If that fails, the caller leaves it out.
func (v *View) Reseal(in []byte) (resealed []byte, ok bool) {
	if out, ok := v.runningFilter.sealed[string(in)]; ok {
		return out, true
	}

	out, ok := v.runningFilter.sealedBefore[string(in)]
	if !ok {
		var err error
		if out, err = v.sealer.Reseal(in); err != nil {
			v.runningFilter.incomplete = true
			return nil, false
		}
	}

	v.runningFilter.sealed[string(in)] = out
	return out, true
}
