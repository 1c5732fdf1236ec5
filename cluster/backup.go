package cluster

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"time"

	"github.com/containerd/errdefs"

	"github.com/minictl/minictl/cluster/backup"
	"github.com/minictl/minictl/cluster/contents"
	"github.com/minictl/minictl/cluster/node"
	"github.com/minictl/minictl/cluster/statedir"
	"github.com/minictl/minictl/cluster/trust"
)

// Backup holds a cluster's store and the identity of the host that made it.
type Backup = backup.Backup

// ReadBackup decodes and checks a backup; see [backup.Read].
func ReadBackup(r io.Reader) (Backup, error) { return backup.Read(r) }

// Backup returns a backup of the cluster's current state. It needs a leader.
func (c *Cluster) Backup(ctx context.Context) (Backup, error) {
	if err := c.errExternal("back up"); err != nil {
		return Backup{}, err
	}
	if !c.Clustered() {
		return Backup{}, fmt.Errorf("back up cluster: this host is a cluster of its own: run `minictl cluster init` first: %w",
			errdefs.ErrFailedPrecondition)
	}

	pairs, _, err := c.store.Range(ctx, "", true)
	if err != nil {
		return Backup{}, fmt.Errorf("back up cluster: %w", err)
	}

	c.mu.Lock()
	st, self := c.st, c.node
	c.mu.Unlock()

	key, err := self.Key()
	if err != nil {
		return Backup{}, fmt.Errorf("back up cluster: %w", err)
	}

	b := backup.New(st, key, pairs)
	b.Made, b.By, b.Sealing = c.now().UTC().Truncate(time.Second), c.cfg.Version, c.ring.Keys()
	return b, nil
}

// Restore gives this host the identity in b and the addresses in o. It becomes the only voter, in a new epoch and with
// a new gossip key. The other members count as missing and may rejoin after Accept.
//
// The new epoch does not supersede the backup's. Members that carried on in the meantime therefore lose nothing unless
// an operator calls Rejoin. Restore fails if this host is clustered or has objects of its own.
func (c *Cluster) Restore(ctx context.Context, b Backup, o InitOptions) error {
	if err := c.begin("restore"); err != nil {
		return err
	}
	defer c.op.Unlock()

	if err := c.errExternal("restore"); err != nil {
		return err
	}
	if c.Clustered() {
		return c.errClustered("restore")
	}
	if err := contents.CheckEmpty(ctx, c.store); err != nil {
		return fmt.Errorf("restore cluster: %w", err)
	}

	if err := b.Check(); err != nil {
		return fmt.Errorf("restore cluster: %w: %w", err, errdefs.ErrInvalidArgument)
	}

	o.DataPathPort = b.Self.DataPathPort // the other members still send to this port
	self := o.node(b.Self)
	self.Joined, self.Version = b.Self.Joined, c.cfg.Version
	if err := self.Check(); err != nil {
		return fmt.Errorf("restore cluster: %w", err)
	}

	if err := c.installBackup(ctx, b, node.Describe(self)); err != nil {
		c.stopSession()
		return errors.Join(fmt.Errorf("restore cluster: %w", err), c.closeBackend(), c.resetToSingle())
	}

	c.log.Warn("restored the cluster from a backup", "made", b.Made, "before", b.Epoch, "epoch", c.Epoch())
	return nil
}

// installBackup replaces identity, state and replica. cluster.json is marked Reset until the end, so a crash leaves a
// cluster of one that can be restored again.
func (c *Cluster) installBackup(ctx context.Context, b Backup, self Node) error {
	st := statedir.State{
		Version: statedir.Version, Cluster: b.Cluster, Epoch: statedir.EpochAfter(b.Epoch), Past: b.Past, Clustered: true,
		Incarnation: statedir.NextIncarnation(0, c.now()), Self: self, Nodes: b.Nodes(self),
	}
	st.Keys = [][]byte{trust.NewGossipKey()} // hosts removed since the backup know the old key
	if err := c.dir.MarkReset(); err != nil {
		return err
	}

	if err := errors.Join(c.closeBackend(), os.RemoveAll(c.dir.Raft()), statedir.RemoveFile(c.dir.OwnRecords()), c.ring.Forget()); err != nil {
		return err
	}
	if err := c.ring.Add(b.Sealing...); err != nil {
		return err
	}

	key, cred, err := b.SaveIdentity(c.dir.Identity(), c.now())
	if err != nil {
		return err
	}

	c.mu.Lock()
	c.node = key
	c.mu.Unlock()

	c.restoreState(st)
	c.presence.Reset(st.Incarnation)
	if err := c.reopenBackend(ctx, true); err != nil {
		return err
	}
	if err := c.startSession(cred); err != nil { // before the Store is written: the address may be wrong
		return err
	}

	if err := b.Fill(ctx, c.store, st, c.now()); err != nil {
		return err
	}
	if err := c.saveState(); err != nil {
		return err
	}

	c.presence.SuspendRemote(ctx)
	return nil
}
