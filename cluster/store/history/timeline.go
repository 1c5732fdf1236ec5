package history

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/json"
	"slices"
	"strings"

	"github.com/minictl/minictl/cluster/store"
)

// Prefix is followed by "<epoch>/<tenure>.<random>" in the key of a timeline. An epoch is the time between two runs of
// `cluster recover`. For tenure, see PrepareFunc.
const Prefix = "history/"

// maxTimelines is how many the store keeps. A daemon's start or an election adds one.
const maxTimelines = 512

// timeline is the value of a timeline's key. A timeline is a run of revisions that begins with a writer's first
// transaction after its start or election. A host that was rolled back uses the same revisions again, but on a timeline
// with another random name, which reveals the rollback.
type timeline struct {
	After  store.Revision `json:"after"`            // the writer's revision before it
	Secret []byte         `json:"secret"`           // the HMAC key that signs a Position; the same throughout an epoch
	Chosen bool           `json:"chosen,omitempty"` // an operator has put this state in the place of all others
}

func decode(p store.Pair) (t timeline) {
	_ = json.Unmarshal(p.Value, &t) // the key alone still tells histories apart
	return t
}

func epochOf(p store.Pair) string {
	epoch, _, _ := strings.Cut(strings.TrimPrefix(p.Key, Prefix), "/")
	return epoch
}

// PrepareFunc amends or refuses a transaction that this host is about to add to h. tenure is a unique name for this
// host's current period as a writer. It changes after an interruption, such as an election or an outage of the store.
type PrepareFunc func(ctx context.Context, t store.Txn, h History, tenure string) (store.Txn, error)

// Begin returns t, extended to begin a timeline unless h has one of that tenure. An empty epoch continues h's.
func (h History) Begin(t store.Txn, epoch, tenure string) store.Txn {
	epoch = cmp.Or(epoch, h.epoch())
	name := Prefix + epoch + "/" + tenure + "."
	if len(t.Then) == 0 || slices.ContainsFunc(h.Timelines, func(p store.Pair) bool { return strings.HasPrefix(p.Key, name) }) {
		return t
	}

	marked := t
	marked.Then = slices.Concat(t.Then, h.add(name, timeline{Secret: h.secret(epoch)}))
	if marked.Validate() != nil {
		return t // it is too large, so the next one begins the timeline
	}
	return marked
}

// Choose returns the transaction that records an operator's choice of h over all diverged copies of the store. It moves
// Horizon to the present, so that no earlier difference counts and every host takes h's state.
func (h History) Choose() store.Txn {
	return store.Txn{ID: store.NewID(), Then: h.add(Prefix+random()+"/chosen.", timeline{Chosen: true})}
}

// add returns the writes that add a timeline and delete the oldest ones beyond maxTimelines. Each timeline has a key of
// its own, because it begins at its key's revision, which a second write would change.
func (h History) add(name string, t timeline) []store.Op {
	t.After = h.Rev
	if len(t.Secret) == 0 {
		t.Secret = []byte(rand.Text())
	}

	value, _ := json.Marshal(t) // cannot fail
	ops := []store.Op{{Key: name + random(), Value: value}}
	for _, old := range h.Timelines[:max(len(h.Timelines)+1-maxTimelines, 0)] {
		ops = append(ops, store.Op{Key: old.Key, Delete: true})
	}
	return ops
}

func random() string { return rand.Text()[:12] }

// epoch returns the epoch of the last timeline.
func (h History) epoch() string {
	if len(h.Timelines) == 0 {
		return "first"
	}
	return epochOf(h.Timelines[len(h.Timelines)-1])
}

func (h History) secret(epoch string) []byte {
	if i := slices.IndexFunc(h.Timelines, func(p store.Pair) bool { return epochOf(p) == epoch }); i >= 0 {
		return decode(h.Timelines[i]).Secret
	}
	return nil
}

// Horizon returns the oldest revision at which h can detect a contradiction.
func (h History) Horizon() store.Revision {
	for _, p := range slices.Backward(h.Timelines) {
		if decode(p).Chosen {
			return p.Rev
		}
	}
	if len(h.Timelines) >= maxTimelines { // older timelines may have been deleted
		return h.Timelines[0].Rev
	}
	return 1
}

// endOf returns h's last revision in an epoch that it has left.
func (h History) endOf(epoch string) (_ store.Revision, ok bool) {
	for i := len(h.Timelines) - 1; i > 0; i-- {
		if epochOf(h.Timelines[i-1]) == epoch && epochOf(h.Timelines[i]) != epoch {
			return decode(h.Timelines[i]).After, true
		}
	}
	return 0, false
}
