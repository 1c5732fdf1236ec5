package feed

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/containerd/errdefs"

	"github.com/minictl/minictl/cluster/data/node"
	"github.com/minictl/minictl/cluster/network/rpc"
	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cluster/store/memstore"
	"github.com/minictl/minictl/cluster/store/raft"
	"github.com/minictl/minictl/runtime/wait"
)

// A worker takes no part in raft. Its Follower fills a local copy of the store from a feed: a manager's stream of
// changes to the keys that the worker may see. A quiet stream carries heartbeats.

// deadAfter is how long a stream may deliver no byte before its leader counts as lost. Raft's followers take as long.
const deadAfter = raft.HeartbeatTimeout

// slack returns the time to add to timeouts if this worker has asked for slow heartbeats.
func (f *Follower) slack() time.Duration {
	if r := f.asked.Load(); r != nil {
		return r.beat() - heartbeat
	}
	return 0
}

// follow reads one manager's stream after another until the Follower closes.
func (f *Follower) follow() {
	backoff := wait.Backoff{Min: searchPause, Max: searchPauseMax}
	for {
		before := f.LastContact()
		if source, ok := f.search(f.ctx); ok {
			err := f.read(source)
			f.cfg.Log.Debug("a feed has ended", "node", source, "err", err)
		}

		f.loseLeader()
		if f.LastContact() != before {
			backoff.Reset()
		}

		if !backoff.Sleep(f.ctx) {
			return
		}
	}
}

func (f *Follower) loseLeader() {
	if f.leader.lose() && f.ctx.Err() == nil {
		f.cfg.Log.Info("no leader", "last", f.LastLeader())
	}
}

// watch blocks until the stream from source should be abandoned: the stream is silent, and either another manager leads
// or searchTimeout has passed. The extra wait lets a leader that was only busy resume its streams, without sending
// every worker the whole state again.
func (f *Follower) watch(ctx context.Context, client rpc.Sender, source node.ID, heard <-chan struct{}) {
	for {
		select {
		case <-heard:
		case <-time.After(f.cfg.ScaleTimeout(source, deadAfter+f.slack())):
			f.loseLeader()
			if !f.resumes(ctx, client, source, heard) {
				return
			}
		case <-ctx.Done():
			return
		}
	}
}

// resumes reports whether a silent stream delivers data within searchTimeout, and before another manager leads.
func (f *Follower) resumes(ctx context.Context, client rpc.Sender, source node.ID, heard <-chan struct{}) bool {
	ctx, cancel := context.WithTimeout(ctx, searchTimeout)
	defer cancel()

	// Poll the source too. If it has rebooted, the call makes it reset the stale connection.
	for answers := f.askAll(ctx, client, f.cfg.Managers()); ; {
		select {
		case <-heard:
			return true
		case a := <-answers:
			if a.Leads && a.from != source {
				return false
			}
		case <-ctx.Done():
			return false
		}
	}
}

// read applies the updates from source until the stream ends, watch abandons it, or source is no longer a manager.
func (f *Follower) read(source node.ID) error {
	client := f.cfg.Client()
	if client == nil {
		return errNotListening
	}

	// The manager encrypts this worker's secrets with Key, and checks by Index and At that the worker's copy has not
	// diverged from its store. Slow asks for fewer heartbeats, which keeps a large cluster's idle traffic down.
	r := request{Key: f.cfg.Key, Index: f.AppliedIndex(), At: f.Position(), Slow: f.cfg.Members() > raft.MaxVoters}
	f.asked.Store(&r)

	ctx, cancel := context.WithCancel(f.ctx)
	heard := wait.NewWakeup()

	var watching sync.WaitGroup
	defer watching.Wait()
	defer cancel()
	watching.Go(func() {
		defer cancel()
		f.watch(ctx, client, source, heard)
	})

	stream, err := streamFeed.Open(ctx, client, source, r)
	if err != nil {
		return err
	}
	defer stream.Close()

	// Signal each read rather than each update, so that a large update on a slow link does not count as silence.
	lines := json.NewDecoder(readerFunc(func(b []byte) (int, error) {
		heard.Send()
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

		if u.Peers != nil { // an update leaves out raft's members if they are unchanged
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

// adopt replaces the worker's copy with pairs, the state after update u. first marks a stream's first update.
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
	f.at.Store(&u.At)

	if changed {
		f.unsaved.Send() // has the copy written to disk in the background
	}
	return nil
}

type readerFunc func([]byte) (int, error)

// Read implements io.Reader.
func (read readerFunc) Read(b []byte) (int, error) { return read(b) }
