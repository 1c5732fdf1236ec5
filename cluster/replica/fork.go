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

// Fork says that the cluster's state has gone back in time: members have applied what the leader, or the external store, lacks.
type Fork struct {
	By      node.ID   `json:"by"`              // the leader; with an external store, a manager that has noticed
	Store   bool      `json:"store,omitempty"` // it is the external store that has gone back
	Members []node.ID `json:"members"`         // that have applied more or other things, sorted
	// Halted means that nothing is written until an operator has chosen a history. A worker halts the cluster only with a
	// position that a manager has sealed. Without one, it is merely left without its feed.
	Halted bool `json:"halted,omitempty"`
}

// errHalted refuses requests while a Fork has halted the cluster.
var errHalted = errdefs.ErrUnavailable.WithMessage(
	"the cluster's state has gone back in time, and is not changed until you choose a history: see `minictl cluster status`")

// Fork returns the fork that this host has found or been told of, or nil.
func (rep *LocalStore) Fork() *Fork {
	c := rep.comparison()
	if f := rep.foundFork(c); f != nil {
		return f
	}

	c.mu.Lock()
	defer c.mu.Unlock()
	if time.Since(c.toldAt) > toldFor {
		return nil
	}
	return c.told
}

// foundFork returns what this host has found as the leader, or nil.
func (rep *LocalStore) foundFork(c *comparison) *Fork {
	c.mu.Lock()
	apart := maps.Clone(c.apart)
	c.mu.Unlock()

	_, external := c.backend.(*externalBackend)
	if external && len(apart) > 0 { // another manager may have chosen since
		horizon := historyOf(c.backend).Horizon()
		maps.DeleteFunc(apart, func(_ node.ID, p parting) bool { return p.at < horizon })
	}

	setBack := external && errors.As(c.backend.Usable(), new(journal.SetBackError))
	if !setBack && (len(apart) == 0 || !leads(c.backend)) {
		return nil
	}

	f := &Fork{By: rep.local.Self().ID, Store: external}
	if setBack { // then those that differ from this host are the ones that went back with the store
		apart = map[node.ID]parting{f.By: {proven: true}}
	}
	if f.Members = rep.local.StillMembers(slices.Sorted(maps.Keys(apart))); len(f.Members) == 0 {
		return nil
	}

	f.Halted = slices.ContainsFunc(f.Members, func(id node.ID) bool { return apart[id].proven })
	return f
}

// halted returns errHalted or nil.
func (rep *LocalStore) halted() error {
	if f := rep.Fork(); f != nil && f.Halted {
		return errHalted
	}
	return nil
}

// toldFor is how long a leader's word on a fork counts. It repeats it every second.
const toldFor = 5 * time.Second

// comparison is what is known of how one backend's history relates to the members'.
type comparison struct {
	backend Backend

	mu     sync.Mutex
	agreed map[node.ID]agreement
	apart  map[node.ID]parting
	told   *Fork
	toldAt time.Time
}

// agreement says when a member was last found on this leader's history.
type agreement struct {
	term uint64
	at   time.Time
}

// parting says that a member was found on another history.
type parting struct {
	proven bool
	at     store.Revision // this host's, then
}

func newComparison(b Backend) *comparison {
	return &comparison{backend: b, agreed: map[node.ID]agreement{}, apart: map[node.ID]parting{}}
}

func (rep *LocalStore) comparison() *comparison {
	rep.mu.Lock()
	defer rep.mu.Unlock()
	return rep.compared
}

// agrees reports whether a member was found on this history in the present term, and less than maxAge ago.
func (c *comparison) agrees(id node.ID, maxAge time.Duration) bool {
	term := termOf(c.backend)

	c.mu.Lock()
	defer c.mu.Unlock()
	a, ok := c.agreed[id]
	return ok && a.term == term && time.Since(a.at) < maxAge
}

// doubt has a member compared again, since it may have started from another disk.
func (rep *LocalStore) doubt(id node.ID) {
	c := rep.comparison()
	if c == nil {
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

// noteApart reports whether it is news.
func (c *comparison) noteApart(id node.ID, p parting) bool {
	c.mu.Lock()
	defer c.mu.Unlock()

	_, known := c.apart[id]
	c.apart[id] = p
	delete(c.agreed, id)
	return !known
}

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
