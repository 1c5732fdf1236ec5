package recovery

import (
	"context"
	"errors"
	"fmt"
	"os"
	"time"

	"github.com/containerd/errdefs"

	"github.com/minictl/minictl/cluster/component/core"
	"github.com/minictl/minictl/cluster/data/node"
	"github.com/minictl/minictl/cluster/data/statedir"
	"github.com/minictl/minictl/cluster/feature/backup"
	"github.com/minictl/minictl/cluster/feature/trust"
	"github.com/minictl/minictl/cluster/store"
)

// Backup returns the content of the cluster's store, with this host's identity and the keys for secrets. It needs a leader.
func (r *Recovery) Backup(ctx context.Context) (backup.Backup, error) {
	// A feed is a worker's filtered part of the store. Test for that and not for the role, because a host that is being
	// promoted still has a feed.
	if r.env.UsesFeed() {
		return backup.Backup{}, fmt.Errorf("back up cluster: this host has only a worker's share of the state: run this on a manager: %w",
			errdefs.ErrFailedPrecondition)
	}
	if err := r.env.RequireRaft("back up"); err != nil {
		return backup.Backup{}, err
	}
	if !r.env.Local.Clustered() {
		return backup.Backup{}, fmt.Errorf("back up cluster: this host is a cluster of its own: run `minictl cluster init` first: %w",
			errdefs.ErrFailedPrecondition)
	}

	pairs, _, err := r.env.Store.Range(ctx, "", store.ReadFromLeader)
	if err != nil {
		return backup.Backup{}, fmt.Errorf("back up cluster: %w", err)
	}
	state := r.env.Local.State()
	privateKey, err := r.env.Local.Key().Key()
	if err != nil {
		return backup.Backup{}, fmt.Errorf("back up cluster: %w", err)
	}

	saved := backup.New(state, privateKey, pairs, r.env.Config.Kinds)
	saved.Made = r.env.Config.Now().UTC().Truncate(time.Second)
	saved.By = r.env.Config.Version
	saved.Sealing = r.cfg.Keyring.Keys()
	return saved, nil
}

// Restore turns an empty standalone host into the manager that made the backup, at the addresses in opts. The host becomes
// raft's only voter, with a new gossip key. The other members count as missing, and may rejoin after Accept.
//
// The restored cluster starts a new epoch, which is a generation of the store. A host gives up its store for another epoch
// only if that lists the host's own as past, and the new epoch does not list the backup's. Members that carried on in the
// meantime therefore lose nothing, unless an operator calls Rejoin on them.
func (r *Recovery) Restore(ctx context.Context, saved backup.Backup, opts core.InitOptions) error {
	if err := r.env.Ops.Begin("restore"); err != nil { // takes the lock
		return err
	}
	defer r.env.Ops.Unlock()

	saved, self, err := r.prepareRestore(ctx, saved, opts)
	if err != nil {
		return err
	}
	if err := r.installBackup(ctx, saved, self); err != nil {
		r.env.Peers.StopSession()
		closeErr := r.env.LocalStore.CloseBackend()
		resetErr := r.cfg.Lifecycle.ResetToStandalone()
		return errors.Join(fmt.Errorf("restore cluster: %w", err), closeErr, resetErr)
	}

	r.env.Log.Warn("restored the cluster from a backup", "made", saved.Made, "before", saved.Epoch, "epoch", r.env.Local.State().Epoch)
	return nil
}

// PlanRestore returns the record that Restore would give this host, or the reason why Restore would refuse. It changes nothing.
func (r *Recovery) PlanRestore(ctx context.Context, saved backup.Backup, opts core.InitOptions) (node.Node, error) {
	_, self, err := r.prepareRestore(ctx, saved, opts)
	return self, err
}

// prepareRestore returns the backup in today's form, and this host's record. It changes nothing.
func (r *Recovery) prepareRestore(ctx context.Context, saved backup.Backup, opts core.InitOptions) (backup.Backup, node.Node, error) {
	self, err := r.restoredSelf(ctx, saved, opts)
	if err != nil {
		return backup.Backup{}, node.Node{}, err
	}
	migrated, err := saved.Migrated(ctx, r.env.Config.Migrate)
	if err == nil {
		migrated, self, err = migrated.WithEncryption(self, opts.Encrypt)
	}
	if err != nil {
		return backup.Backup{}, node.Node{}, fmt.Errorf("restore cluster: %w", err)
	}
	return migrated, self, nil
}

// restoredSelf returns this host's record after a restore, or the reason why it cannot restore the backup.
func (r *Recovery) restoredSelf(ctx context.Context, saved backup.Backup, opts core.InitOptions) (node.Node, error) {
	if err := r.env.RequireRaft("restore"); err != nil {
		return node.Node{}, err
	}
	if err := r.env.RequireStandalone("restore"); err != nil {
		return node.Node{}, err
	}
	if err := r.env.Config.Kinds.CheckEmpty(ctx, r.env.Store); err != nil {
		return node.Node{}, fmt.Errorf("restore cluster: %w", err)
	}
	if err := saved.Check(); err != nil {
		return node.Node{}, fmt.Errorf("restore cluster: %w: %w", err, errdefs.ErrInvalidArgument)
	}

	opts.DataPathPort = saved.Self.DataPathPort // the other members still send to this port
	self := opts.ApplyTo(saved.Self)
	self.Role = node.Manager // only a manager makes backups
	self.Joined = saved.Self.Joined
	self.Version = r.env.Config.Version
	if err := self.Check(); err != nil {
		return node.Node{}, fmt.Errorf("restore cluster: %w", err)
	}

	self.Devices = r.env.Local.Self().Devices // the backup has those of the lost machine
	return node.Describe(self), nil
}

// installBackup replaces this host's identity, state and local store with the backup's.
func (r *Recovery) installBackup(ctx context.Context, saved backup.Backup, self node.Node) error {
	state := statedir.State{
		Version:     statedir.Version,
		Cluster:     saved.Cluster,
		Epoch:       statedir.EpochAfter(saved.Epoch),
		Past:        saved.Past, // without saved.Epoch; see Restore
		Clustered:   true,
		Incarnation: statedir.NextIncarnation(0, r.env.Config.Now()),
		Self:        self,
		Nodes:       saved.Nodes(self),
		Keys:        [][]byte{trust.NewGossipKey()}, // hosts that were removed since the backup know the old key
	}

	// MarkReset writes a mark into the state file, which makes the next start wipe the state directory. Only Save, below,
	// replaces that file. So a crash leaves a standalone host that can be restored again.
	//
	// Changes to a tentative state stay in memory. The present state becomes tentative first, so that no background change
	// overwrites the mark.
	r.env.Local.SetTentative(r.env.Local.Key(), r.env.Local.State())
	dir := r.env.Local.Dir()
	if err := dir.MarkReset(); err != nil {
		return err
	}
	err := errors.Join(
		r.env.LocalStore.CloseBackend(),
		os.RemoveAll(dir.Raft()),
		statedir.RemoveFile(dir.OwnRecords()),
		r.cfg.Keyring.Forget(),
	)
	if err != nil {
		return err
	}

	if err := r.cfg.Keyring.Add(saved.Sealing...); err != nil {
		return err
	}
	key, creds, err := saved.SaveIdentity(dir.Identity(), r.env.Config.Now())
	if err != nil {
		return err
	}
	r.env.Local.SetTentative(key, state)
	// Endpoints holds containers' names and addresses. The incarnation versions this host's entries. It comes from the
	// clock, so that they supersede those of the lost machine.
	r.env.Endpoints.Reset(state.Incarnation)

	const bootstrap = true // start a new raft cluster, with this host as its only voter
	if err := r.env.LocalStore.Reopen(ctx, bootstrap); err != nil {
		return err
	}
	// Listen before writing to the store, because the address may be wrong.
	if err := r.cfg.Port.ListenWith(creds); err != nil {
		return err
	}

	// The store refuses keys of no declared kind. A backup must come back whole, so it is written to the backend, which has no such check.
	if err := saved.Fill(ctx, r.env.LocalStore.Backend(), state, r.env.Config.Now()); err != nil {
		return err
	}
	if err := r.env.Local.Save(); err != nil {
		return err
	}

	r.env.Peers.Liveness.MarkAbsentDown() // the other members count as down until they are heard
	return nil
}

// Accept allows a member of a restored backup to rejoin. Only an operator knows whether the member was removed after the
// backup was made.
func (r *Recovery) Accept(ctx context.Context, nameOrID string) error {
	id := r.env.Local.Resolve(nameOrID)
	if id == "" || id == r.env.Local.Self().ID {
		return fmt.Errorf("accept %s: no other node of this cluster has that name or ID (minictl node ls): %w",
			nameOrID, errdefs.ErrNotFound)
	}
	return r.cfg.Ledger.Accept(ctx, id)
}
