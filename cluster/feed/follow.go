package feed

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/containerd/errdefs"

	"github.com/minictl/minictl/cluster/node"
	"github.com/minictl/minictl/cluster/raft"
	"github.com/minictl/minictl/cluster/rpc"
	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cluster/store/memstore"
)

// deadAfter is how long a stream may deliver no byte. Raft's followers take as long to give their leader up.
const deadAfter = 1500 * time.Millisecond

// follow reads one manager's stream after another until the Follower closes.
func (f *Follower) follow() {
	for pause := searchPause; ; pause = min(2*pause, searchPauseMax) {
		if source, ok := f.search(); ok {
			err := f.read(source)
			f.cfg.Log.Debug("a feed has ended", "node", source, "err", err)
		}

		if f.leader.lose() {
			pause = searchPause
			if f.ctx.Err() == nil {
				f.cfg.Log.Info("no leader", "last", f.LastLeader())
			}
		}

		select {
		case <-time.After(pause):
		case <-f.ctx.Done():
			return
		}
	}
}

// read applies a manager's updates until its stream ends or falls silent, or it is a manager no more.
func (f *Follower) read(source node.ID) error {
	client := f.cfg.Client()
	if client == nil {
		return errNotListening
	}

	ctx, cancel := context.WithCancel(f.ctx)
	defer cancel()
	watchdog := time.AfterFunc(f.cfg.Patience(source, deadAfter), cancel)
	defer watchdog.Stop()

	stream, err := rpc.Stream(ctx, client, string(source), Stream, request{f.cfg.Key, f.AppliedIndex()})
	if err != nil {
		return err
	}
	defer stream.Close()

	lines := json.NewDecoder(readerFunc(func(b []byte) (int, error) {
		watchdog.Reset(f.cfg.Patience(source, deadAfter))
		return stream.Read(b)
	}))

	var pairs []store.Pair
	var peers []raft.Peer
	for first := true; ; first = false {
		var u update
		if err := lines.Decode(&u); err != nil {
			return err
		}
		if !slices.Contains(f.cfg.Managers(), source) {
			return errors.New("the node is no manager any more")
		}

		if u.Peers != nil {
			peers = u.Peers
		}
		u.Peers, pairs = peers, u.apply(pairs)
		if err := f.adopt(u, pairs, first); err != nil {
			return err
		}
		if f.leader.hear(string(source), u.Status) {
			f.cfg.Log.Info("new leader", "node", source)
		}
	}
}

// adopt makes pairs, the result of u, the copy.
func (f *Follower) adopt(u update, pairs []store.Pair, first bool) error {
	have := f.AppliedIndex()
	if u.Index < have {
		return fmt.Errorf("the feed goes back from entry %d to %d: %w", have, u.Index, errdefs.ErrUnavailable)
	}

	changed := first || len(u.Put)+len(u.Del) > 0
	if !changed && u.Index == have {
		return nil // a heartbeat
	}

	if err := f.mem.Restore(memstore.State{Rev: u.Rev, Pairs: pairs}); err != nil {
		return err
	}
	f.applied.Advance(u.Index)

	if changed {
		select {
		case f.unsaved <- struct{}{}:
		default: // already signaled
		}
	}
	return nil
}

type readerFunc func([]byte) (int, error)

// Read implements io.Reader.
func (read readerFunc) Read(b []byte) (int, error) { return read(b) }
