package local

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/containerd/errdefs"

	"github.com/minictl/minictl/cluster/data/node"
	"github.com/minictl/minictl/cluster/store"
)

// admissionWait is how long an unknown node has to appear in the node table. Another member may have just admitted it.
const admissionWait = time.Second

// Known returns a copy of the node table, which holds the records of all members as this host knows them.
func (h *Host) Known() map[node.ID]node.Node {
	h.mu.Lock()
	defer h.mu.Unlock()
	return maps.Clone(h.nodes)
}

// NodesChanged returns a channel that is closed when the node table is next replaced.
func (h *Host) NodesChanged() <-chan struct{} {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.nodesChanged
}

// Node returns an entry of the node table.
func (h *Host) Node(id node.ID) (node.Node, bool) {
	h.mu.Lock()
	defer h.mu.Unlock()
	n, ok := h.nodes[id]
	return n, ok
}

// IsWorker reports whether a node is a member without a manager's rights.
func (h *Host) IsWorker(id node.ID) bool {
	n, _ := h.Node(id)
	return n.IsWorker()
}

// IsManager reports whether a node is a member with a manager's rights.
func (h *Host) IsManager(id node.ID) bool {
	n, ok := h.Node(id)
	return ok && !n.IsWorker()
}

// Managers returns the other members that are no workers, sorted.
func (h *Host) Managers() (ids []node.ID) {
	h.mu.Lock()
	defer h.mu.Unlock()

	for id, n := range h.nodes {
		if id != h.st.Self.ID && !n.IsWorker() {
			ids = append(ids, id)
		}
	}
	slices.Sort(ids)
	return ids
}

// NameOf returns a node's name, or its ID if the name is unknown.
func (h *Host) NameOf(id node.ID) string {
	h.mu.Lock()
	defer h.mu.Unlock()
	if n, ok := h.nodes[id]; ok && n.Name != "" {
		return n.Name
	}
	return string(id)
}

// Resolve returns the ID of the member with that name or ID, or "" if there is none.
func (h *Host) Resolve(ref string) node.ID {
	for id, n := range h.Known() {
		if ref == n.Name || ref == string(id) {
			return id
		}
	}
	return ""
}

// StillMembers returns the IDs in list that are still members.
func (h *Host) StillMembers(list []node.ID) []node.ID {
	nodes := h.Known()
	return slices.DeleteFunc(slices.Clone(list), func(id node.ID) bool { _, here := nodes[id]; return !here })
}

// SetNodes replaces the node table with the store's at revision rev of an epoch, and returns it as it was and as it is now.
// This host's own role follows the table.
func (h *Host) SetNodes(table map[node.ID]node.Node, epoch string, rev store.Revision) (old, next map[node.ID]node.Node, changed bool) {
	h.mu.Lock()
	defer h.mu.Unlock()

	// Ignore a stale table, which could give a demoted node its rights back. An epoch is a generation of the store,
	// started by a recovery from a lost quorum, and revisions of different epochs are not comparable.
	if epoch != h.st.Epoch || rev < h.st.NodesRev {
		return nil, nil, false
	}
	if h.st.Clustered {
		h.st.NodesRev, h.st.Self.Role = rev, cmp.Or(table[h.st.Self.ID].Role, h.st.Self.Role)
	}

	old, next = h.nodes, table
	if _, here := table[h.st.Self.ID]; h.st.Clustered && !here {
		// The replica is still catching up after a join, so a node's absence does not mean that it was removed.
		next = maps.Clone(old)
		maps.Copy(next, table)
	}
	if maps.EqualFunc(old, next, node.Node.Equal) {
		return nil, nil, false
	}

	h.nodes = maps.Clone(next)
	if h.st.Clustered {
		h.st.Nodes = slices.SortedFunc(maps.Values(next), func(a, b node.Node) int { return cmp.Compare(a.ID, b.ID) })
		if err := h.write(h.st); err != nil {
			h.log.Warn("cannot save the members", "err", err)
		}
	}

	close(h.nodesChanged)
	h.nodesChanged = make(chan struct{})
	return old, next, true
}

// AwaitMember waits briefly for a node to appear in the node table, and returns an error for its operator if it does not.
func (h *Host) AwaitMember(ctx context.Context, id node.ID) error {
	ctx, cancel := context.WithTimeout(ctx, admissionWait)
	defer cancel()

	if !h.await(ctx, id, true) {
		return fmt.Errorf("node %s is %w, or no longer: "+
			"run `minictl cluster leave --force` on it and join it again: %w",
			id, node.ErrNotMember, errdefs.ErrPermissionDenied)
	}
	return nil
}

// AwaitRemoval waits until a node has left the node table or ctx ends.
func (h *Host) AwaitRemoval(ctx context.Context, id node.ID) { h.await(ctx, id, false) }

func (h *Host) await(ctx context.Context, id node.ID, present bool) bool {
	for {
		h.mu.Lock()
		_, ok := h.nodes[id]
		changed := h.nodesChanged
		h.mu.Unlock()
		if ok == present {
			return true
		}

		select {
		case <-changed:
		case <-ctx.Done():
			return false
		}
	}
}
