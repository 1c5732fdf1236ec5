package replica

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"

	"github.com/containerd/errdefs"

	"github.com/minictl/minictl/cluster/data/format"
	"github.com/minictl/minictl/cluster/data/keyspace"
	"github.com/minictl/minictl/cluster/data/node"
	"github.com/minictl/minictl/cluster/data/statedir"
	"github.com/minictl/minictl/cluster/store/external"
	"github.com/minictl/minictl/cluster/store/journal"
	"github.com/minictl/minictl/cluster/store/raft"
)

// External is an external store (etcd, Consul or ZooKeeper) that replaces raft. It holds a journal of the cluster's
// transactions, which each manager applies to a local copy.
type External struct {
	Name string // its address, safe to display
	Dial func() (external.Remote, error)
}

// StoreError returns why the external store is unusable. It returns nil if it is usable or the cluster uses raft.
func (rep *LocalStore) StoreError() error {
	if e, ok := rep.Backend().(*externalBackend); ok {
		return e.Usable()
	}
	return nil
}

// externalBackend is a copy of an external store. It has no quorum.
type externalBackend struct {
	*journal.Store
	remote external.Remote
}

func (rep *LocalStore) openExternal(id node.ID) (Backend, error) {
	r, err := rep.cfg.External.Dial()
	if err != nil {
		return nil, fmt.Errorf("cluster store %s: %w", rep.cfg.External.Name, err)
	}
	return &externalBackend{remote: r, Store: journal.Open(journal.Config{
		Remote: r, Name: rep.cfg.External.Name, By: string(id), File: rep.local.Dir().ExternalReplica(),
		Log: rep.cfg.Log.With("component", "store"), Prepare: rep.prepare, FormatKey: keyspace.Format, CheckFormat: format.Check,
	})}, nil
}

// Close implements Backend.
func (o *externalBackend) Close() error { return errors.Join(o.Store.Close(), o.remote.Close()) }

// chooseStore reconciles the configured store with the one used so far. State never moves between stores, because the
// new store has not committed it.
func (rep *LocalStore) chooseStore(ctx context.Context) error {
	x, was := rep.cfg.External, rep.local.State().Store // nil and "" stand for raft
	switch {
	case x == nil && was == "", x != nil && was == x.Name:
		return nil
	case x == nil && rep.local.Clustered():
		return fmt.Errorf("the state of this host's cluster is kept by %s: "+
			"start the daemon with --cluster-store and that address; to take this host out of the cluster, "+
			"run `minictl cluster leave` then: %w",
			was, errdefs.ErrFailedPrecondition)
	case was != "" && rep.local.Clustered(): // the address has changed, but may lead to the same store
		if err := rep.sameJournal(ctx); err != nil {
			return err
		}
	case rep.local.State().Feed:
		return errOtherStore("this host is a worker, which does not use "+x.Name+" itself", "without --cluster-store")
	case rep.local.Clustered():
		return errOtherStore("the state of this host's cluster is kept by its own hosts, not by "+x.Name, "without --cluster-store")
	case was == "": // a standalone host changes from raft to an external store
		if err := rep.dropClusterOfOne(ctx); err != nil {
			return err
		}
	default: // never joined the former store's cluster
		if err := statedir.RemoveFile(rep.local.Dir().ExternalReplica()); err != nil {
			return err
		}
	}

	return rep.local.ChangeState(func(st *statedir.State) {
		st.Store = ""
		if x != nil {
			st.Store = x.Name
		}
	})
}

// sameJournal verifies that the configured address leads to the store used so far.
func (rep *LocalStore) sameJournal(ctx context.Context) error {
	b, err := rep.openExternal(rep.local.Self().ID)
	if err != nil {
		return err
	}
	// Sync fails unless the journal at that address continues this host's local copy.
	err = errors.Join(b.(*externalBackend).Sync(ctx), b.Close())
	if err == nil {
		return nil
	}

	headline := fmt.Sprintf("this host's cluster is kept by %s, and it is not certain that %s is the same store (%v)",
		rep.local.State().Store, rep.cfg.External.Name, err)
	return errOtherStore(headline, "with the former --cluster-store")
}

// errOtherStore refuses a --cluster-store that is not the cluster's. asBefore says how the daemon must be started instead.
func errOtherStore(headline, asBefore string) error {
	return errdefs.ErrFailedPrecondition.WithMessage(headline + ".\nStart the daemon " + asBefore + ". " +
		"To move the host to the new store, run this before you change the flag again:\n    minictl cluster leave")
}

// dropClusterOfOne deletes the raft store of a cluster of one. It fails if that holds users' objects.
func (rep *LocalStore) dropClusterOfOne(ctx context.Context) error {
	if _, err := os.Stat(rep.local.Dir().Raft()); errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	b, err := raft.Open(ctx, raft.Config{
		Dir:       rep.local.Dir().Raft(),
		NodeID:    string(rep.local.Self().ID),
		Log:       rep.cfg.Log,
		Bootstrap: true,
	})
	if err != nil {
		return err
	}
	if err := errors.Join(rep.cfg.Kinds.CheckEmpty(ctx, b), b.Close()); err != nil {
		return fmt.Errorf("use cluster store %s: %w (start the daemon without --cluster-store for that)", rep.cfg.External.Name, err)
	}
	return os.RemoveAll(rep.local.Dir().Raft())
}

// IsExternal reports whether this host is configured for an external store, whether it has joined there yet or not.
func (rep *LocalStore) IsExternal() bool { return rep.cfg.External != nil }
