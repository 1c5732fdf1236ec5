package endpointsync

import (
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/minictl/minictl/cluster/data/node"
	"github.com/minictl/minictl/cluster/data/records"
	"github.com/minictl/minictl/runtime/wait"
)

// table is a records.Table that is safe for concurrent use. It also tracks each member's sync status. A record holds a
// container's names and addresses on one network, and its owner is the host that runs the container.
type table struct {
	mu      sync.Mutex
	records *records.Table
	owners  map[string]chan struct{} // one lock for each owner; see lockOwner
	synced  map[node.ID]bool         // members that have sent their records since startup, or are gone

	// unconfirmed holds the members that have not sent their records since they were down. They may have rebooted.
	unconfirmed map[node.ID]bool

	unapplied map[string][]string // by owner: the networks for which OnRecords timed out

	news    chan struct{} // closed at the next change of synced or of remote records
	changed wait.Wakeup   // wakes saveLoop
}

func newTable(rs *records.Table) *table {
	return &table{
		records:     rs,
		owners:      map[string]chan struct{}{},
		synced:      map[node.ID]bool{},
		unconfirmed: map[node.ID]bool{},
		unapplied:   map[string][]string{},
		news:        make(chan struct{}),
		changed:     wait.NewWakeup(),
	}
}

// change edits this host's records and saves them to path. The change takes effect even if saving fails.
func (t *table) change(put []records.Record, del []string, path string) (u records.Update, changed bool, err error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if u, changed = t.records.Change(put, del); !changed {
		return u, false, nil
	}

	full, _ := t.records.Full(u.Owner)
	if err := saveList(path, full.Put); err != nil {
		return u, true, fmt.Errorf("write own records: %w", err)
	}
	return u, true, nil
}

func (t *table) mergeUpdate(u records.Update) (records.Outcome, error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	defer t.notify()
	return t.records.Merge(u)
}

// nodesChanged drops the records of removed nodes, and returns the networks that the change affects.
func (t *table) nodesChanged(old, next map[node.ID]node.Node) []string {
	t.mu.Lock()
	defer t.mu.Unlock()

	networks := map[string]bool{}
	for id, was := range old {
		now, here := next[id]
		var nets []string
		if !here {
			nets = t.records.Drop(string(id))
			delete(t.unconfirmed, id)
		} else if now.DataPath != was.DataPath || now.IsWorker() != was.IsWorker() {
			nets = t.records.Networks(string(id)) // Owned.VTEP or Owned.Worker of these records has changed
		}
		for _, n := range nets {
			networks[n] = true
		}
	}

	for id := range next { // a new node's endpoint records may have arrived before its node record
		if _, here := old[id]; !here {
			for _, n := range t.records.Networks(string(id)) {
				networks[n] = true
			}
		}
	}
	return slices.Sorted(maps.Keys(networks))
}

// restart empties the table for a new identity and returns the networks that had remote records.
func (t *table) restart(self string, incarnation uint64) []string {
	t.mu.Lock()
	defer t.mu.Unlock()
	var networks []string
	for _, owner := range t.records.Owners() {
		networks = append(networks, t.records.Drop(owner)...)
	}
	t.records = records.New(self, incarnation, nil)
	return networks
}

// dropRemote forgets all other hosts' records.
func (t *table) dropRemote() {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, owner := range t.records.Owners() {
		t.records.Drop(owner)
	}
}

// maxClockError bounds how far ahead of the clock a version of this host's records can be by accident.
const maxClockError = 200 * 365 * 24 * time.Hour

// supersede raises the version of this host's records above v, which another member holds, if v is ahead. It reports
// whether it did. A version's incarnation is normally the daemon's start time in Unix milliseconds. supersede ignores
// an incarnation that no wrong clock explains: a hostile member could use it to push this host to the highest
// incarnation, after which its records could never change again.
func (t *table) supersede(v records.Version) bool {
	if v.Incarnation > uint64(time.Now().Add(maxClockError).UnixMilli()) {
		return false
	}

	t.mu.Lock()
	defer t.mu.Unlock()
	return t.records.Supersede(v)
}

// lockOwner serializes one owner's updates. Acknowledging a version must mean that all earlier ones have been applied,
// not just merged by a call that is still running.
func (t *table) lockOwner(id string) (unlock func()) {
	t.mu.Lock()
	m := t.owners[id]
	if m == nil {
		m = make(chan struct{}, 1) // a wait for a mutex would stop a test's virtual clock
		t.owners[id] = m
	}
	t.mu.Unlock()
	m <- struct{}{}
	return func() { <-m }
}

// takeUnapplied clears an owner's unapplied networks, and returns their sorted union with networks.
func (t *table) takeUnapplied(owner string, networks []string) []string {
	t.mu.Lock()
	defer t.mu.Unlock()

	all := slices.Concat(networks, t.unapplied[owner])
	delete(t.unapplied, owner)

	slices.Sort(all)
	return slices.Compact(all)
}

func (t *table) setUnapplied(owner string, networks []string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.unapplied[owner] = networks
}

// network returns a network's records, and the owners whose records are unconfirmed.
func (t *table) network(id string) (list []records.Owned, unconfirmed map[node.ID]bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.records.Network(id), maps.Clone(t.unconfirmed)
}

func (t *table) markUnconfirmed(id node.ID) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.unconfirmed[id] = true
}

// confirm notes that a member's records are current. If that is news, it returns the networks of those records.
func (t *table) confirm(id node.ID) []string {
	t.mu.Lock()
	defer t.mu.Unlock()

	if !t.unconfirmed[id] {
		return nil
	}
	delete(t.unconfirmed, id)
	return t.records.Networks(string(id))
}

func (t *table) networks(id node.ID) []string {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.records.Networks(string(id))
}

func (t *table) digest() map[string]records.Version {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.records.Digest()
}

func (t *table) missing(digest map[string]records.Version) []string {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.records.Missing(digest)
}

func (t *table) count(id node.ID) int {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.records.Count(string(id))
}

func (t *table) full(owner string) (records.Update, bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.records.Full(owner)
}

// remote returns the snapshots of the other hosts.
func (t *table) remote() []records.Update {
	t.mu.Lock()
	defer t.mu.Unlock()
	all := []records.Update{}
	for _, owner := range t.records.Owners() {
		if u, ok := t.records.Full(owner); ok {
			all = append(all, u)
		}
	}
	return all
}

// unsynced returns the members that CaughtUp still waits for, and a channel that is closed when that may have changed.
func (t *table) unsynced(nodes map[node.ID]node.Node, self node.ID) (ids []node.ID, news <-chan struct{}) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for id := range nodes {
		if id != self && !t.synced[id] {
			ids = append(ids, id)
		}
	}
	return ids, t.news
}

func (t *table) markSynced(id node.ID) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.synced[id] = true
	t.notify()
}

// notify wakes CaughtUp and saveLoop. Callers hold mu.
func (t *table) notify() {
	close(t.news)
	t.news = make(chan struct{})
	t.changed.Send()
}
