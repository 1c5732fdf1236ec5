package endpointsync

import (
	"sync"
	"time"

	"github.com/minictl/minictl/cluster/data/node"
	"github.com/minictl/minictl/cluster/data/records"
)

// Publish pushes each change of this host's endpoint records (its containers' names and addresses) to all live members,
// and waits for their acknowledgements. A member that misses a change is late: it gets no more pushes until a catch-up
// in the background has sent it a snapshot, the full set of the records.

// lags says which members lack a change that Publish has stopped waiting for. The zero value is ready for use.
type lags struct {
	mu     sync.Mutex
	behind map[node.ID]lag
	pushes map[node.ID]int // the number of pushes that Publish has in flight
}

// lag describes how far one member is behind.
type lag struct {
	version records.Version // the newest version that the member has missed
	since   time.Time
	late    bool // Publish does not wait for the member
}

// beginPush counts a push to a member. If the member is late, beginPush records v as missed instead, and returns false.
func (ls *lags) beginPush(id node.ID, v records.Version) bool {
	ls.mu.Lock()
	defer ls.mu.Unlock()

	if ls.behind[id].late {
		ls.add(id, v)
		return false
	}

	if ls.pushes == nil {
		ls.pushes = map[node.ID]int{}
	}
	ls.pushes[id]++
	return true
}

// endPush notes the outcome of a push.
func (ls *lags) endPush(id node.ID, v records.Version, acknowledged bool) {
	ls.mu.Lock()
	defer ls.mu.Unlock()

	ls.pushes[id]--
	if ls.pushes[id] == 0 {
		delete(ls.pushes, id)
	}

	switch {
	case !acknowledged:
		ls.add(id, v)
	case v.Compare(ls.behind[id].version) >= 0:
		delete(ls.behind, id)
	}
}

// overdue notes that a member has not acknowledged a version in time.
func (ls *lags) overdue(id node.ID, v records.Version) {
	ls.mu.Lock()
	defer ls.mu.Unlock()
	ls.add(id, v)
}

// add records that a member has missed version v, and makes the member late. The caller holds ls.mu.
func (ls *lags) add(id node.ID, v records.Version) {
	l, known := ls.behind[id]
	if !known {
		l.since = time.Now()
	}
	if v.Compare(l.version) > 0 {
		l.version = v
	}
	l.late = true

	if ls.behind == nil {
		ls.behind = map[node.ID]lag{}
	}
	ls.behind[id] = l
}

// caughtUp records that a member has acknowledged a snapshot. Publish waits for the member again, even if it has missed
// a newer change meanwhile. Otherwise a distant member would stay late for as long as containers keep starting.
func (ls *lags) caughtUp(id node.ID, v records.Version) {
	ls.mu.Lock()
	defer ls.mu.Unlock()

	if l := ls.behind[id]; v.Compare(l.version) < 0 {
		l.late = false
		ls.behind[id] = l
	} else {
		delete(ls.behind, id)
	}
}

// since reports whether a member lacks a change, and when the member fell behind.
func (ls *lags) since(id node.ID) (_ time.Time, lacks bool) {
	ls.mu.Lock()
	defer ls.mu.Unlock()

	l, lacks := ls.behind[id]
	return l.since, lacks
}

// needsCatchUp reports whether a member lacks a change, and no push under way can alter that.
func (ls *lags) needsCatchUp(id node.ID) bool {
	ls.mu.Lock()
	defer ls.mu.Unlock()

	_, lacks := ls.behind[id]
	return lacks && ls.pushes[id] == 0
}

// forget clears all lags. It is called when this host gets a new identity, which restarts its versions.
func (ls *lags) forget() {
	ls.mu.Lock()
	defer ls.mu.Unlock()
	clear(ls.behind)
}
