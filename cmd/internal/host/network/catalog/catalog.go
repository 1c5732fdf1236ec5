// Package catalog keeps the records of networks: those of this host in its state, those of all hosts in the cluster's store.
package catalog

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/minictl/minictl/cluster/data/keyspace"
	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cmd/internal/api/apierror"
	"github.com/minictl/minictl/cmd/internal/host/state"
)

// Keys of the cluster's store.
const (
	// KeyNetwork is where a global network's record lies, by its ID.
	KeyNetwork = keyspace.NetworkPrefix
	// KeyPerHost is where the template of a per-host network lies, by its ID.
	KeyPerHost = keyspace.PerHostNetworkPrefix
	// KeyNetworks is written by every creation and removal of a network.
	// A transaction that is conditional on its revision has therefore seen all networks.
	KeyNetworks = keyspace.Networks
)

// LocalStore is this host's copy of the cluster's store.
type LocalStore interface {
	Store() store.Store
	// WithLeader returns a context for requests to the store. It ends once it is clear that there is no leader.
	WithLeader(ctx context.Context, doubt time.Duration) (context.Context, context.CancelFunc)
	// ScaleTimeout lengthens a timeout if some members are far away.
	ScaleTimeout(onLAN time.Duration) time.Duration
}

// Config holds the dependencies of a [Catalog].
type Config struct {
	State      *state.DB
	LocalStore LocalStore
	// Explain turns an error of the store into one for the user: which hosts are missing, and what to do.
	Explain func(what string, err error) error
}

// Catalog finds networks. Records are immutable: a change replaces the record.
type Catalog struct {
	cfg Config

	mu    sync.RWMutex // guards local
	local map[string]*Network
}

// New returns a catalog without local networks. Restore reads them.
func New(cfg Config) *Catalog { return &Catalog{cfg: cfg, local: map[string]*Network{}} }

// Restore reads the local networks.
func (c *Catalog) Restore() error {
	c.mu.Lock()
	defer c.mu.Unlock()
	return state.Each(c.cfg.State, state.Networks, func(n Network) { c.local[n.ID] = &n })
}

// Keep stores a local network.
func (c *Catalog) Keep(n *Network) error {
	if err := c.cfg.State.Add(state.Networks, n.ID, n); err != nil {
		return fmt.Errorf("keep network %s: %w", n.Name, err)
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.local[n.ID] = n
	return nil
}

// Forget removes a local network's record.
func (c *Catalog) Forget(n *Network) error {
	if err := c.cfg.State.Delete(state.Networks, n.ID); err != nil {
		return fmt.Errorf("remove network %s: %w", n.Name, err)
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	delete(c.local, n.ID)
	return nil
}

// Local returns this host's own networks, in no order.
func (c *Catalog) Local() []*Network {
	c.mu.RLock()
	defer c.mu.RUnlock()
	out := make([]*Network, 0, len(c.local))
	for _, n := range c.local {
		out = append(out, n)
	}
	return out
}

// LocalByID returns one of this host's own networks; nil if there is none of that ID.
func (c *Catalog) LocalByID(id string) *Network {
	c.mu.RLock()
	defer c.mu.RUnlock()
	return c.local[id]
}

// Global returns the cluster's networks and the store's revision: from the leader if fresh, else from this host's
// local store.
func (c *Catalog) Global(ctx context.Context, fresh bool) ([]*Network, store.Revision, error) {
	return Read(ctx, c.cfg.LocalStore.Store(), KeyNetwork, fresh)
}

// Read returns the networks that a store has below a prefix, and its revision.
func Read(ctx context.Context, st store.Store, prefix string, fresh bool) ([]*Network, store.Revision, error) {
	pairs, rev, err := st.Range(ctx, prefix, fresh)
	if err != nil {
		return nil, 0, fmt.Errorf("list networks: %w", err)
	}
	out := make([]*Network, 0, len(pairs))
	for _, p := range pairs {
		n := &Network{Rev: p.Rev}
		if err := json.Unmarshal(p.Value, n); err != nil {
			return nil, 0, fmt.Errorf("read %s: %w", p.Key, err)
		}
		out = append(out, n)
	}
	return out, rev, nil
}

// All returns this host's own networks and the cluster's, sorted by name.
func (c *Catalog) All(ctx context.Context) ([]*Network, error) {
	global, _, err := c.Global(ctx, false)
	if err != nil {
		return nil, err
	}
	templates, err := c.PerHost(ctx, false)
	if err != nil {
		return nil, err
	}

	out := append(global, c.Local()...)
	for _, t := range templates {
		if i := slices.IndexFunc(out, func(n *Network) bool { return n.ID == t.ID }); i < 0 {
			out = append(out, t)
		} else { // this host's instance stands for it
			out[i] = new(*out[i])
			out[i].Rev = t.Rev
		}
	}

	slices.SortFunc(out, func(a, b *Network) int { return strings.Compare(a.Name+"\x00"+a.ID, b.Name+"\x00"+b.ID) })
	return out, nil
}

// Generation returns the condition that no global network has been made or removed since now.
func (c *Catalog) Generation(ctx context.Context) (store.Cond, error) {
	p, _, err := store.Get(ctx, c.cfg.LocalStore.Store(), KeyNetworks, true)
	return store.Cond{Key: KeyNetworks, Rev: p.Rev}, err
}

// Find resolves a reference to a network: its full ID, its name, or a unique prefix of its ID.
func (c *Catalog) Find(ctx context.Context, ref string) (n *Network, err error) {
	err = c.Look(ctx, func(all []*Network) (err error) {
		n, err = Pick(all, ref)
		return err
	})
	return n, err
}

// Pick is Find among some networks.
func Pick(all []*Network, ref string) (*Network, error) {
	matches := func(fits func(*Network) bool) []*Network {
		var out []*Network
		for _, n := range all {
			if fits(n) {
				out = append(out, n)
			}
		}
		return out
	}

	for _, m := range []struct {
		how  string
		nets []*Network
	}{
		{"ID", matches(func(n *Network) bool { return n.ID == ref })},
		{"name", matches(func(n *Network) bool { return n.Name == ref })},
		{"ID prefix", matches(func(n *Network) bool { return ref != "" && strings.HasPrefix(n.ID, ref) })},
	} {
		switch {
		case len(m.nets) == 1:
			return m.nets[0], nil
		case len(m.nets) > 1:
			return nil, apierror.Invalid("network %s is ambiguous (%d matches found based on %s)", ref, len(m.nets), m.how)
		}
	}
	return nil, apierror.NotFound("network %s not found", ref)
}

// CheckName refuses a name that another network has.
func CheckName(all []*Network, name string) error {
	for _, o := range all {
		if o.Name == name {
			return apierror.Conflict("network with name %s already exists", name)
		}
	}
	return nil
}
