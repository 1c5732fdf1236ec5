// Package local holds what a host knows without asking anyone: its key, the content of cluster.json, and the node table.
package local

import (
	"fmt"
	"log/slog"
	"maps"
	"reflect"
	"sync"
	"time"

	"github.com/containerd/errdefs"

	"github.com/minictl/minictl/cluster/data/identity"
	"github.com/minictl/minictl/cluster/data/keyring"
	"github.com/minictl/minictl/cluster/data/node"
	"github.com/minictl/minictl/cluster/data/statedir"
)

// Host is this host's identity and cluster state, in memory and on disk. It is safe for concurrent use.
type Host struct {
	dir      statedir.Dir
	log      *slog.Logger
	template node.Node // this daemon's name, version, role and labels

	mu           sync.Mutex
	st           statedir.State
	tentative    bool // st must not reach the disk before Save: see SetTentative
	key          *identity.Node
	nodes        map[node.ID]node.Node // the node table: this host's copy of all members' records
	nodesChanged chan struct{}         // closed at the next change of nodes
}

// Load reads the state in dir and raises the incarnation, a number that grows with each start. template is this host's
// node record while the host is standalone.
func Load(dir statedir.Dir, template node.Node, log *slog.Logger) (*Host, error) {
	st, err := dir.Load()
	if err != nil {
		return nil, err
	}

	h := &Host{dir: dir, log: log, template: template, nodesChanged: make(chan struct{})}
	if err := h.incarnate(st); err != nil {
		return nil, err
	}
	return h, h.Save()
}

// Reset deletes the state and the key, and starts a cluster of one with a new identity. The caller saves it.
func (h *Host) Reset() error {
	st, err := h.dir.Reset()
	if err != nil {
		return err
	}
	return h.incarnate(st)
}

// incarnate loads or creates this host's key, raises the incarnation in st, and makes both current in memory.
func (h *Host) incarnate(st statedir.State) error {
	key, err := identity.Load(h.dir.Identity())
	if err != nil {
		return err
	}

	st.Incarnation = statedir.NextIncarnation(st.Incarnation, time.Now())
	if !st.Clustered {
		h.mu.Lock()
		st.Self = node.Describe(h.template)
		h.mu.Unlock()
		st.Self.ID = node.ID(key.ID)
	}
	if st.Self.ID != node.ID(key.ID) {
		return fmt.Errorf("%s is of node %s, the key in %s of node %s: %w",
			h.dir.StateFile(), st.Self.ID, h.dir.Identity(), key.ID, errdefs.ErrDataLoss)
	}

	h.SetIdentity(key, st)
	return nil
}

// Dir returns the state directory.
func (h *Host) Dir() statedir.Dir { return h.dir }

// Key returns this host's private key.
func (h *Host) Key() *identity.Node {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.key
}

// SecretsKey returns the key that this host's secrets are sealed with while it is a worker.
func (h *Host) SecretsKey() (keyring.Key, error) { return h.Key().Derive("minictl worker secrets") }

// SetIdentity replaces the key and the state, in memory only.
func (h *Host) SetIdentity(key *identity.Node, st statedir.State) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.key = key
	h.replace(st)
}

// SetTentative is like SetIdentity, for a cluster whose store is not written yet. Later changes stay in memory too, until
// Save confirms the state, or SetState or Reset discards it. Otherwise a background change, such as a new MTU, would save
// the state, and a crash would leave this host in a half-made cluster.
func (h *Host) SetTentative(key *identity.Node, st statedir.State) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.key = key
	h.replace(st)
	h.tentative = true
}

// State returns a shallow copy of the state.
func (h *Host) State() statedir.State {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.st
}

// Self returns this host's node record.
func (h *Host) Self() node.Node { return h.State().Self }

// Clustered reports whether this host is in a cluster that others can join.
func (h *Host) Clustered() bool { return h.State().Clustered }

// SetState replaces the state and the node table, in memory only. With an earlier State it undoes a failed step.
func (h *Host) SetState(st statedir.State) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.replace(st)
}

func (h *Host) replace(st statedir.State) {
	h.tentative = false
	h.st, h.nodes = st, map[node.ID]node.Node{}
	for _, n := range st.Nodes {
		h.nodes[n.ID] = n
	}

	close(h.nodesChanged)
	h.nodesChanged = make(chan struct{})
}

// SetSelf changes this host's record in memory only. It reports whether the record differs from before.
func (h *Host) SetSelf(change func(*node.Node)) (changed bool) {
	h.mu.Lock()
	defer h.mu.Unlock()
	was := h.st.Self
	change(&h.st.Self)
	return !was.Equal(h.st.Self)
}

// SetLabels records the daemon's labels, for this cluster and any later one. It reports whether they have changed.
func (h *Host) SetLabels(labels map[string]string) (changed bool, err error) {
	if len(labels) == 0 {
		labels = nil // as it reads back from JSON
	}

	err = h.Update(func(st *statedir.State) {
		changed = !maps.Equal(st.Self.Labels, labels)
		st.Self.Labels, h.template.Labels = labels, labels
	})
	return changed, err
}

// SetDevices records the host's CDI devices in memory, for this cluster and any later one. It reports whether they have changed.
func (h *Host) SetDevices(names []string) (changed bool) {
	return h.SetSelf(func(self *node.Node) {
		self.Devices = names
		h.template.Devices = names
	})
}

// Save writes the state to cluster.json, and makes a tentative state final.
func (h *Host) Save() error {
	h.mu.Lock()
	defer h.mu.Unlock()

	if err := h.dir.Save(h.st); err != nil {
		return err
	}
	h.tentative = false
	return nil
}

// write saves a changed state, unless the state is tentative. The caller holds h.mu.
func (h *Host) write(st statedir.State) error {
	if h.tentative {
		return nil
	}
	return h.dir.Save(st)
}

// ChangeState applies change to cluster.json and, once that is on disk, to the state in memory.
func (h *Host) ChangeState(change func(st *statedir.State)) error {
	h.mu.Lock()
	defer h.mu.Unlock()
	st := h.st
	change(&st)
	if err := h.write(st); err != nil {
		return err
	}
	h.st = st
	return nil
}

// Adopt is like ChangeState, but the state's Nodes also replace the node table. It is for entering another cluster, or
// another epoch: the new generation of the store after a recovery from a lost quorum.
func (h *Host) Adopt(change func(*statedir.State)) error {
	h.mu.Lock()
	defer h.mu.Unlock()

	st := h.st
	change(&st)
	if err := h.dir.Save(st); err != nil {
		return err
	}
	h.replace(st)
	return nil
}

// Update records a fact, such as a new address. Unlike with ChangeState, it takes effect even if it cannot be saved.
// change must replace the state's maps and slices rather than modify them.
func (h *Host) Update(change func(*statedir.State)) error {
	h.mu.Lock()
	defer h.mu.Unlock()

	was := h.st
	change(&h.st)
	if reflect.DeepEqual(was, h.st) {
		return nil
	}

	if self := h.st.Self; !self.Equal(was.Self) {
		h.nodes[self.ID] = self
	}
	return h.write(h.st)
}
