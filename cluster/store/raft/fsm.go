package raft

import (
	"context"
	"fmt"
	"io"
	"sync"

	"github.com/containerd/errdefs"
	hraft "github.com/hashicorp/raft"

	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cluster/store/memstore"
)

// fsm is raft's state machine, which applies commands to a memstore. It is deterministic. The memstore is the replica:
// this host's copy of the cluster's state.
type fsm struct {
	mem     *memstore.Store
	applied store.Progress // index of the last command applied
	dead    chan struct{}  // closed when the replica has stopped

	mu  sync.Mutex
	err error // why nothing is applied any more; set before dead closes
}

// result is the outcome of a command, for its proposer.
type result struct {
	rev store.Revision
	err error
}

func newFSM() *fsm {
	return &fsm{mem: memstore.New(), dead: make(chan struct{})}
}

// Apply implements raft.FSM. A command that cannot be decoded stops the replica, so that it cannot diverge from the
// others.
func (f *fsm) Apply(entry *hraft.Log) any {
	if err := f.failed(); err != nil {
		return result{err: err}
	}
	if entry.Index <= f.index() {
		return result{} // already replayed from disk
	}

	t, err := decodeCommand(entry.Data)
	if err != nil {
		err = fmt.Errorf("apply entry %d: %w", entry.Index, err)
		f.fail(err)
		return result{err: err}
	}

	rev, err := f.mem.Apply(store.Revision(entry.Index), t)
	f.applied.Advance(entry.Index)
	return result{rev, err}
}

// Snapshot implements raft.FSM.
func (f *fsm) Snapshot() (hraft.FSMSnapshot, error) {
	if err := f.failed(); err != nil {
		// The entry that was not understood must stay in the log.
		return nil, err
	}
	return &snapshot{state: f.mem.Snapshot(), applied: f.index()}, nil
}

// Restore implements raft.FSM. It ignores a snapshot that is older than the replica.
func (f *fsm) Restore(r io.ReadCloser) error {
	s, err := readSnapshot(r)
	if err == nil && s.applied <= f.index() {
		return nil
	}
	if err == nil {
		err = f.mem.Restore(s.state)
	}
	if err != nil {
		if errdefs.IsNotImplemented(err) { // a newer minictl wrote the snapshot, so a retry cannot help
			f.fail(err)
		}
		return err
	}

	f.applied.Advance(s.applied)
	return nil
}

func (f *fsm) fail(err error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.err == nil {
		f.err = err
		close(f.dead)
	}
}

func (f *fsm) failed() error {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.err
}

func (f *fsm) index() uint64 { return f.applied.Index() }

// wait returns when the command at index has been applied.
func (f *fsm) wait(ctx context.Context, index uint64) error {
	if err := f.failed(); err != nil && f.index() < index {
		return err
	}
	if err := f.applied.Wait(ctx, index, nil); err != nil {
		return fmt.Errorf("wait for entry %d: this host has applied %d: %w", index, f.index(), err)
	}
	return nil
}
