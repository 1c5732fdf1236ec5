package replica

import (
	"cmp"
	"context"
	"crypto/sha256"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/containerd/errdefs"

	"github.com/minictl/minictl/cluster/data/keyspace"
	"github.com/minictl/minictl/cluster/data/kinds"
	"github.com/minictl/minictl/cluster/data/node"
	"github.com/minictl/minictl/cluster/data/sanitize"
	"github.com/minictl/minictl/cluster/network/rpc"
	"github.com/minictl/minictl/cluster/store"
)

// If the members' copies of the store have diverged, `cluster recover` makes this host's copy the valid one. This file
// lists beforehand what that would change for the others.

var callObjects = rpc.Call[struct{}, map[string]object]{Name: "objects", Callers: rpc.Managers, Idempotent: true}

// object summarizes one stored object that is visible to users, such as a service or a node.
type object struct {
	Name string         `json:"name"`
	Rev  store.Revision `json:"rev"`
	Sum  string         `json:"sum,omitempty"` // hash of the value; none from a worker, whose values are filtered
}

// Change is how another member's local store differs from this host's in one object.
type Change int

// The changes.
const (
	OnlyThere Change = iota
	Differs
	OnlyHere
)

// Difference is one object in which other members' local stores differ from this host's.
type Difference struct {
	Change     Change
	Noun, Name string
	Members    []node.ID // sorted
}

// Differences compares the objects in the members' local stores with this host's. silent lists the members that have not told theirs.
func (rep *LocalStore) Differences(ctx context.Context) (found []Difference, silent []node.ID, err error) {
	own, err := rep.serveObjects(ctx, struct{}{})
	if err != nil {
		return nil, nil, err
	}

	ctx, cancel := context.WithTimeout(ctx, rep.ScaleTimeout(2*callTimeout))
	defer cancel()
	answers, _ := callObjects.DoAll(ctx, rep.peers, rep.peers.Live(), struct{}{})

	for _, id := range slices.Sorted(maps.Keys(rep.local.Known())) {
		theirs, told := answers[id]
		if !told {
			if id != rep.local.Self().ID {
				silent = append(silent, id)
			}
			continue
		}

		for _, d := range differences(rep.cfg.Kinds, own, theirs, rep.local.IsManager(id)) {
			i := slices.IndexFunc(found, func(o Difference) bool { return compareDifferences(o, d) == 0 })
			if i < 0 {
				i, found = len(found), append(found, d)
			}
			found[i].Members = slices.Compact(append(found[i].Members, id))
		}
	}

	slices.SortFunc(found, compareDifferences)
	return found, silent, nil
}

func compareDifferences(a, b Difference) int {
	return cmp.Or(cmp.Compare(a.Change, b.Change), cmp.Compare(a.Noun, b.Noun), cmp.Compare(a.Name, b.Name))
}

// differences compares two local stores. whole is false for a worker's filtered store, where missing keys are normal.
func differences(table kinds.Table, own, theirs map[string]object, whole bool) (out []Difference) {
	add := func(c Change, key string, o object) {
		if noun := nounOf(table, key); noun != "" {
			out = append(out, Difference{Change: c, Noun: noun, Name: fmt.Sprintf("%.100s", sanitize.Line(o.Name))})
		}
	}

	for key, o := range theirs {
		switch mine, here := own[key]; {
		case !here:
			add(OnlyThere, key, o)
		case whole && o.Sum != mine.Sum, !whole && o.Rev != mine.Rev:
			add(Differs, key, mine)
		}
	}

	for key, o := range own {
		if _, there := theirs[key]; whole && !there {
			add(OnlyHere, key, o)
		}
	}
	return out
}

// nounOf returns what users call the object at key, or "" if they know of none.
func nounOf(table kinds.Table, key string) string {
	if strings.HasPrefix(key, keyspace.NodePrefix) {
		return "node"
	}
	if k := table.Of(key); k.Leave == kinds.Kept { // users' objects, which a host may not silently discard
		return k.Noun
	}
	return ""
}

func (rep *LocalStore) serveObjects(ctx context.Context, _ struct{}) (map[string]object, error) {
	pairs, _, err := rep.Backend().Range(ctx, "", false)
	out := map[string]object{}
	for _, p := range pairs {
		if nounOf(rep.cfg.Kinds, p.Key) == "" {
			continue
		}

		o := object{Name: rep.cfg.Kinds.Of(p.Key).Object(p).Name, Rev: p.Rev}
		// Compare only the role of a node. Each host rewrites the rest of its record itself, so nothing of that is
		// lost.
		if strings.HasPrefix(p.Key, keyspace.NodePrefix) {
			n, _ := node.Decode(p.Value)
			o.Rev, p.Value = 0, []byte(n.Role)
		}
		if !rep.local.State().Feed { // Feed is set if this host has a worker's filtered store
			o.Sum = fmt.Sprintf("%x", sha256.Sum256(p.Value))
		}
		out[p.Key] = o
	}
	return out, err
}

// ReplaceStore makes this host's local store the content of the external store.
func (rep *LocalStore) ReplaceStore(ctx context.Context) error {
	e, ok := rep.Backend().(*externalBackend)
	if !ok {
		return fmt.Errorf("this host uses no external store: %w", errdefs.ErrFailedPrecondition)
	}
	if err := e.Replace(ctx); err != nil {
		return err
	}
	rep.Histories.reset(e) // forgets which members had diverged from the old content
	return nil
}
