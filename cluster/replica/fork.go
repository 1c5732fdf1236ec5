package replica

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/containerd/errdefs"

	"github.com/minictl/minictl/cluster/data/node"
	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cluster/store/journal"
)

// Fork reports that the cluster's state was rolled back: members have applied transactions that the leader, or the
// external store, lacks.
type Fork struct {
	By      node.ID   `json:"by"`              // the leader; with an external store, a manager that has noticed
	Store   bool      `json:"store,omitempty"` // the external store was rolled back
	Members []node.ID `json:"members"`         // the members with additional or different transactions, sorted
	// Halted means that nothing is written until an operator has chosen which state to keep. A worker could lie about
	// the transactions that it has applied, so it halts the cluster only if a manager has signed its claim. Otherwise
	// the worker merely gets no more updates of the store.
	Halted bool `json:"halted,omitempty"`
}

// errHalted refuses requests while a Fork has halted the cluster.
var errHalted = errdefs.ErrUnavailable.WithMessage(
	"the cluster's state has gone back in time, and is not changed until you choose a history: see `minictl cluster status`")

// Fork returns the fork that this host has found or been told of, or nil.
func (hs *Histories) Fork() *Fork {
	c := hs.comparison()
	if f := hs.foundFork(c); f != nil {
		return f
	}

	c.mu.Lock()
	defer c.mu.Unlock()
	if time.Since(c.toldAt) > toldFor {
		return nil
	}
	return c.told
}

// foundFork returns the fork that this host has detected itself, or nil.
func (hs *Histories) foundFork(c *comparison) *Fork {
	c.mu.Lock()
	apart := maps.Clone(c.apart)
	c.mu.Unlock()

	_, external := c.backend.(*externalBackend)
	// An operator may since have chosen the state to keep, on another manager. Horizon is then the revision of that
	// choice, which settles all differences that were found before it.
	if external && len(apart) > 0 {
		horizon := historyOf(c.backend).Horizon()
		maps.DeleteFunc(apart, func(_ node.ID, p parting) bool { return p.at < horizon })
	}

	setBack := external && errors.As(c.backend.Usable(), new(journal.SetBackError))
	if !setBack && (len(apart) == 0 || !leads(c.backend)) {
		return nil
	}

	f := &Fork{By: hs.local.Self().ID, Store: external}
	if setBack { // list only this host: the members that differ from it were rolled back with the store
		apart = map[node.ID]parting{f.By: {proven: true}}
	}
	if f.Members = hs.local.StillMembers(slices.Sorted(maps.Keys(apart))); len(f.Members) == 0 {
		return nil
	}

	f.Halted = slices.ContainsFunc(f.Members, func(id node.ID) bool { return apart[id].proven })
	return f
}

// halted returns errHalted or nil.
func (hs *Histories) halted() error {
	if f := hs.Fork(); f != nil && f.Halted {
		return errHalted
	}
	return nil
}

// toldFor is how long a leader's report of a fork stays valid. The leader repeats the report every second.
const toldFor = 5 * time.Second

// comparison holds the results of comparing one backend's history with the members' histories. A history is the
// sequence of transactions that a copy of the store has applied.
type comparison struct {
	backend Backend

	mu     sync.Mutex
	agreed map[node.ID]agreement // the members whose history matches this host's
	apart  map[node.ID]parting   // the members whose history has diverged
	told   *Fork                 // the fork that a leader last reported
	toldAt time.Time
}

// agreement says when a member was last found on this leader's history.
type agreement struct {
	term uint64
	at   time.Time
}

// parting says that a member was found on another history.
type parting struct {
	proven bool           // the evidence is strong enough to halt the cluster; see Fork.Halted
	at     store.Revision // this host's revision at the time
}

// agrees reports whether a member was found on this history in the present term, and less than maxAge ago.
func (c *comparison) agrees(id node.ID, maxAge time.Duration) bool {
	term := termOf(c.backend)

	c.mu.Lock()
	defer c.mu.Unlock()
	a, ok := c.agreed[id]
	return ok && a.term == term && time.Since(a.at) < maxAge
}

// doubt forces a new comparison with a member, which may have restarted from another disk.
func (hs *Histories) doubt(id node.ID) {
	c := hs.comparison()
	if c == nil { // raft has started before Open has returned
		return
	}

	c.mu.Lock()
	defer c.mu.Unlock()
	delete(c.agreed, id)
}

func (c *comparison) noteAgreed(id node.ID, term uint64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.agreed[id] = agreement{term, time.Now()}
	delete(c.apart, id)
}

// noteApart records that a member's history has diverged, and reports whether that was unknown before.
func (c *comparison) noteApart(id node.ID, p parting) bool {
	c.mu.Lock()
	defer c.mu.Unlock()

	_, known := c.apart[id]
	c.apart[id] = p
	delete(c.agreed, id)
	return !known
}

// hear records the fork that the leader has reported; nil means that there is none.
func (c *comparison) hear(f *Fork) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.told, c.toldAt = f, time.Now()
}

// apartError refuses to share state with a member of another history.
type apartError struct{ name string }

func (e apartError) Error() string {
	return fmt.Sprintf("%s and this host have applied different changes: see `minictl cluster status`", e.name)
}

func (apartError) Unwrap() error { return errdefs.ErrUnavailable }
