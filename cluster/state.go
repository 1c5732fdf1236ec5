package cluster

import "github.com/minictl/minictl/cluster/statedir"

// snapshotState returns a shallow copy of the state. Passing it to restoreState undoes a failed step.
func (c *Cluster) snapshotState() statedir.State {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.st
}

func (c *Cluster) restoreState(st statedir.State) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.st = st
	c.nodes = map[NodeID]Node{}
	for _, n := range st.Nodes {
		c.nodes[n.ID] = n
	}
}

// changeState applies change to cluster.json and, once that is on disk, to the state in memory.
func (c *Cluster) changeState(change func(st *statedir.State)) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	st := c.st
	change(&st)
	if err := c.dir.Save(st); err != nil {
		return err
	}
	c.st = st
	return nil
}

func (c *Cluster) saveState() error {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.dir.Save(c.st)
}
