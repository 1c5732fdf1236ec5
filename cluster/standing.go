package cluster

import (
	"context"
	"errors"

	"github.com/minictl/minictl/cluster/data/machine"
	"github.com/minictl/minictl/cluster/data/statedir"
)

// become implements clones.Config.Become. With its port and its store closed, a machine neither votes nor writes nor announces.
func (c *Cluster) become(ctx context.Context, id NodeID, change func(*statedir.State)) error {
	c.ops.lock()
	defer c.ops.unlock()

	was := c.local.State()
	if err := errors.Join(ctx.Err(), c.ops.closing.Err()); err != nil || was.Self.ID != id {
		return err
	}
	defer c.Endpoints.NotifyMembers()

	unsaved := c.local.Update(change)
	if c.local.State().Standing != machine.Host {
		c.Peers.StopSession()
		c.Peers.Liveness.GiveUp()
		return errors.Join(unsaved, c.LocalStore.CloseBackend())
	}

	if err := c.lifecycle.reopen(); err != nil {
		return err
	}
	return c.takePart()
}

// takePart listens, if this machine is the host of a cluster.
func (c *Cluster) takePart() error {
	switch st := c.local.State(); {
	case st.Standing != machine.Host:
	case st.Store != "":
		return c.enlister.start()
	case st.Clustered:
		c.lifecycle.resume()
	}
	return nil
}
