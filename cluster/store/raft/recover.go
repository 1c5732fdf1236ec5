package raft

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"

	"github.com/containerd/errdefs"
	hraft "github.com/hashicorp/raft"

	"github.com/minictl/minictl/cluster/store"
)

// Recover makes this host the only voter and only member, after the quorum is permanently lost. The backend must be
// closed.
//
// Everything in this host's log counts as committed, and entries that it never received are lost. The caller must fence
// off the old voters, because nothing here keeps them from returning.
func Recover(ctx context.Context, c Config) error {
	if err := ctx.Err(); err != nil {
		return err
	}
	if c.Log == nil {
		c.Log = slog.New(slog.DiscardHandler)
	}

	path := filepath.Join(c.Dir, "raft.db")
	if _, err := os.Stat(path); err != nil {
		return fmt.Errorf("recover store: this host has no copy of it: %w (%w)", err, errdefs.ErrFailedPrecondition)
	}

	state := newFSM()
	logs, err := openLog(path, c.NodeID, state.index)
	if err != nil {
		return err
	}
	defer logs.Close()

	conf := raftConfig(c.NodeID, c.Log.With("component", "raft"))
	snaps, err := hraft.NewFileSnapshotStoreWithLogger(c.Dir, keepSnapshots, conf.Logger)
	if err != nil {
		return fmt.Errorf("recover store: %w", err)
	}

	alone := newTransport(c.NodeID, nil, conf.Logger) // in memory, without a network
	err = hraft.RecoverCluster(conf, state, logs, logs, snaps, alone, onlyVoter(c.NodeID))
	if failed := state.failed(); failed != nil { // an entry or snapshot that could not be applied is the real cause
		err = failed
	}
	if err != nil {
		return fmt.Errorf("recover store in %s: %w", c.Dir, err)
	}
	return nil
}

// onlyVoter is the configuration of a cluster of one.
func onlyVoter(node string) hraft.Configuration {
	return hraft.Configuration{Servers: []hraft.Server{{ID: hraft.ServerID(node), Address: hraft.ServerAddress(node)}}}
}

// ReadCopy returns the pairs in a scratch copy of a node's directory: the newest snapshot, and the whole log after it. The last
// entries may be uncommitted. ReadCopy may change the files.
func ReadCopy(dir string) ([]store.Pair, error) {
	path := filepath.Join(dir, "raft.db")
	if _, err := os.Stat(path); err != nil {
		return nil, err
	}

	b := &Backend{fsm: newFSM()}
	defer b.fsm.mem.Close()
	var err error
	if b.logs, err = openLog(path, anyNode, b.fsm.index); err != nil {
		return nil, err
	}
	defer b.logs.Close()

	snaps, err := hraft.NewFileSnapshotStoreWithLogger(dir, keepSnapshots, newLogger(slog.New(slog.DiscardHandler)))
	if err != nil {
		return nil, err
	}
	// The saved applied index lags by up to saveAfter, and the copy is to have the latest writes.
	last, err := b.logs.LastIndex()
	if err != nil {
		return nil, err
	}
	if err := b.logs.SaveApplied(last); err != nil {
		return nil, err
	}
	if err := errors.Join(b.replay(snaps), b.fsm.failed()); err != nil {
		return nil, err
	}
	return b.fsm.mem.Snapshot().Pairs, nil
}
