// Package history tells whether two replicas of the store have applied the same transactions, and not only as many.
//
// A host that goes back to a snapshot of its disk gives the same revisions to other transactions. Two things show that:
//
//   - Timelines. A writer's first transaction after it has started or been elected adds a key with a random name below
//     [Prefix]. All revisions up to the next such key are on that timeline. This reaches back for years.
//   - The random IDs of the last few thousand transactions, which every replica remembers. They also show a fork within a
//     timeline: that of a machine that was resumed with its memory.
//
// Both are ordinary state, so snapshots carry them along.
package history

import (
	"cmp"
	"crypto/hmac"
	"crypto/sha256"
	"fmt"
	"slices"
	"sort"

	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cluster/store/memstore"
)

// History identifies the transactions that have led to a replica's state. It holds secrets, and is for managers only.
type History struct {
	Rev       store.Revision     `json:"rev"`
	Timelines []store.Pair       `json:"timelines,omitempty"` // oldest first; each begins at its revision
	Recent    []memstore.Applied `json:"recent,omitempty"`    // oldest first
}

// Position names one state of one history.
type Position struct {
	Rev      store.Revision `json:"rev"`
	Timeline string         `json:"timeline,omitempty"`
	Txn      string         `json:"txn,omitempty"`  // the ID of the transaction that made Rev, if it is remembered
	Seal     []byte         `json:"seal,omitempty"` // a manager's HMAC of the other fields; see History.Sealed
}

// Of returns a replica's history.
func Of(s *memstore.Store) History {
	st := s.Excerpt(Prefix)
	slices.SortStableFunc(st.Pairs, func(a, b store.Pair) int { return cmp.Compare(a.Rev, b.Rev) })
	return History{Rev: st.Rev, Timelines: st.Pairs, Recent: st.IDs}
}

// Position returns where h ends.
func (h History) Position() Position {
	p := h.at(h.Rev)
	p.Seal = h.seal(p)
	return p
}

// Sealed reports whether a manager has signed p in this epoch, that is, since the last `cluster recover`. A worker
// lacks the secret, so it can pass its position on but cannot make one up.
func (h History) Sealed(p Position) bool { return len(p.Seal) > 0 && hmac.Equal(p.Seal, h.seal(p)) }

func (h History) seal(p Position) []byte {
	secret := h.secret(h.epoch())
	if len(secret) == 0 {
		return nil
	}

	mac := hmac.New(sha256.New, secret)
	fmt.Fprintf(mac, "%d %q %q", p.Rev, p.Timeline, p.Txn)
	return mac.Sum(nil)[:16]
}

// Contradicts reports whether h had a different state than p at p's revision. It returns false if that revision is
// after h.Rev, or before h.Horizon, the oldest revision that h can judge.
func (h History) Contradicts(p Position) bool {
	if p.Rev == 0 || p.Rev > h.Rev {
		return false
	}

	own := h.at(p.Rev)
	// An empty own.Txn may only mean that h has forgotten the ID. But if p.Rev lies within the range that h remembers,
	// it means that no transaction of h made that revision, which contradicts a p that names one.
	skipped := p.Rev < h.Rev && len(h.Recent) > 0 && h.Recent[0].Rev < p.Rev
	differs := own.Timeline != p.Timeline || p.Txn != "" && own.Txn != p.Txn && (own.Txn != "" || skipped)
	return differs && p.Rev >= h.Horizon()
}

// at returns the position that h had at a revision, as far as it remembers.
func (h History) at(rev store.Revision) Position {
	p := Position{Rev: rev}
	if n := sort.Search(len(h.Timelines), func(i int) bool { return h.Timelines[i].Rev > rev }); n > 0 {
		p.Timeline = h.Timelines[n-1].Key
	}

	// Require i > 0: a transaction that changes nothing repeats the previous revision, so the oldest remembered
	// transaction may not be the one that created its revision.
	i := sort.Search(len(h.Recent), func(i int) bool { return h.Recent[i].Rev >= rev })
	if i > 0 && i < len(h.Recent) && h.Recent[i].Rev == rev {
		p.Txn = h.Recent[i].ID
	}
	return p
}

// Forked compares h, which ends in epoch, with the history of a later epoch. If the two diverged before the later epoch
// began, it returns their last shared revision. A history that only extends the other has not diverged.
func (h History) Forked(later History, epoch string) (shared store.Revision, ok bool) {
	end, known := later.endOf(epoch)
	end = min(end, h.Rev)
	differs := func(rev store.Revision) bool { return later.Contradicts(h.at(rev)) || h.Contradicts(later.at(rev)) }

	from := max(h.Horizon(), later.Horizon())
	if !known || end < from || !differs(end) {
		return 0, false
	}
	// Histories that have diverged stay different. So search for the first revision that differs, and step back by one.
	return from + store.Revision(sort.Search(int(end-from), func(i int) bool { return differs(from + store.Revision(i)) })) - 1, true
}
