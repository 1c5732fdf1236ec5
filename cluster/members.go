package cluster

import (
	"context"
	"encoding/json"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/minictl/minictl/cluster/keyspace"
	"github.com/minictl/minictl/cluster/node"
	"github.com/minictl/minictl/cluster/rpc"
	"github.com/minictl/minictl/cluster/store"
)

// dropDelay is how long the connections of a node outlive its membership.
const dropDelay = time.Second

// watchNodes keeps the node table in sync with the store.
func (c *Cluster) watchNodes(batches <-chan []store.Event) {
	for range batches {
		// The table is small, so reread it rather than track changes.
		pairs, _, err := c.store.Range(c.ctx, keyspace.NodePrefix, false)
		if err != nil {
			continue
		}
		c.setNodes(pairs)
	}
}

func (c *Cluster) setNodes(pairs []store.Pair) {
	table := node.DecodeAll(pairs, c.log)
	c.mu.Lock()
	old := c.nodes
	next := table
	if _, here := table[c.st.Self.ID]; c.st.Clustered && !here {
		// The replica is still catching up after a join, so a node's absence does not mean that it was removed.
		next = maps.Clone(old)
		maps.Copy(next, table)
	}

	if maps.EqualFunc(old, next, Node.Equal) {
		c.mu.Unlock()
		return
	}

	c.nodes = next
	if c.st.Clustered {
		c.st.Nodes = slices.SortedFunc(maps.Values(next), func(a, b Node) int { return strings.Compare(string(a.ID), string(b.ID)) })
		if err := c.dir.Save(c.st); err != nil {
			c.log.Warn("cannot save the members", "err", err)
		}
	}

	close(c.nodesChanged)
	c.nodesChanged = make(chan struct{})
	c.mu.Unlock()

	for id := range old {
		if _, here := next[id]; !here {
			c.dropLater(id)
		}
	}
	c.presence.NodesChanged(c.ctx, old, next)
}

// dropLater closes a removed node's connections. The delay lets it receive the reply to its own request to leave.
func (c *Cluster) dropLater(id NodeID) {
	c.wg.Go(func() {
		select {
		case <-time.After(dropDelay):
		case <-c.ctx.Done():
			return
		}
		if _, here := c.known()[id]; here {
			return // it has joined again
		}
		if s := c.session(); s != nil {
			s.tr.Drop(string(id))
		}
	})
}

// watchKeys applies changes of the gossip keys.
func (c *Cluster) watchKeys(batches <-chan []store.Event) {
	for batch := range batches {
		for _, e := range batch {
			var keys [][]byte
			if e.Pair.Key != keyspace.GossipKeys || e.Deleted || json.Unmarshal(e.Pair.Value, &keys) != nil || len(keys) == 0 {
				continue
			}
			c.setKeys(keys)
		}
	}
}

func (c *Cluster) setKeys(keys [][]byte) {
	c.mu.Lock()
	defer c.mu.Unlock()

	if !c.st.Clustered || slices.EqualFunc(keys, c.st.Keys, func(a, b []byte) bool { return string(a) == string(b) }) {
		return
	}

	if c.sess != nil {
		if err := c.sess.gossip.SetKeys(keys); err != nil {
			c.log.Warn("cannot change gossip keys", "err", err)
			return
		}
	}

	c.st.Keys = keys
	if err := c.dir.Save(c.st); err != nil {
		c.log.Warn("cannot save gossip keys", "err", err)
	}
}

// ensureMember finishes an interrupted join by asking to be added to raft until this host is a peer.
func (c *Cluster) ensureMember(ctx context.Context) {
	if c.ExternalStore() != "" {
		return
	}

	self := c.Self().ID
	everySecond(ctx, func() (done bool) {
		if c.Self().ID != self || c.isPeer(self) {
			return true
		}
		s, live := c.session(), c.live()
		if s == nil || len(live) == 0 {
			return false
		}
		call, cancel := context.WithTimeout(ctx, callTimeout)
		defer cancel()
		if _, err := rpc.Call[memberRequest, appliedBody](call, s.client, string(live[0].ID), callLearner,
			memberRequest{ID: self}, true); err != nil {
			c.log.Debug("not a raft peer yet", "err", err)
		}
		return false
	})
}
