package feed

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/containerd/errdefs"

	"github.com/minictl/minictl/cluster/data/authz"
	"github.com/minictl/minictl/cluster/data/keyring"
	"github.com/minictl/minictl/cluster/data/keyspace"
	"github.com/minictl/minictl/cluster/data/node"
	"github.com/minictl/minictl/cluster/network/rpc"
	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cluster/store/history"
)

// Source is a manager's copy of the store. Sources are compared with ==, and must be equal only for the same copy.
type Source interface {
	authz.Leader
	WaitApplied(ctx context.Context, index uint64) error
	Status() Status
	Position() history.Position
}

// Server serves workers their feeds. A feed is a stream of JSON lines: first the part of the store that the worker may
// see, and then its changes.
type Server struct {
	Policy authz.Policy
	// Source returns this host's current replica. It fails on a worker.
	Source func() (Source, error)
	// Sealer returns an authz.Sealer that encrypts secrets with a worker's key.
	Sealer func(keyring.Key) authz.Sealer
	// Admit returns an error if the caller's copy, at that index and position, has diverged from this host's history.
	Admit func(ctx context.Context, index uint64, at history.Position) error
}

// Handlers returns the calls that this package serves.
func (s Server) Handlers() rpc.Handlers {
	shared := new(states)
	return rpc.Handlers{
		streamFeed.Handle(func(ctx context.Context, r request) (io.ReadCloser, error) { return s.serve(ctx, shared, r) }),
		callStatus.Handle(func(context.Context, struct{}) (Status, error) {
			src, err := s.Source()
			if err != nil {
				return Status{}, err
			}
			return src.Status(), nil
		}),
		// A worker that needs an up-to-date read asks for the leader's revision, and waits for its feed to reach it.
		callBarrier.Handle(func(ctx context.Context, _ struct{}) (store.Revision, error) {
			src, err := s.Source()
			if err != nil {
				return 0, err
			}

			_, rev, err := src.LocalRange(ctx, keyspace.Cluster) // any key will do
			return rev, err
		}),
	}
}

// serve opens a feed. It ends after the first update in which this host does not lead.
func (s Server) serve(ctx context.Context, shared *states, r request) (io.ReadCloser, error) {
	if err := keyring.Check([]keyring.Key{r.Key}); err != nil {
		return nil, err
	}

	src, err := s.Source()
	if err != nil {
		return nil, err
	}

	behind, cancel := context.WithTimeout(ctx, heartbeat)
	defer cancel()

	// The worker must not get an older state than it has. Call Admit even if this host lags, because a worker that is
	// ahead of the leader reveals that the leader's state was rolled back.
	lags := src.WaitApplied(behind, r.Index) != nil
	if err := s.Admit(ctx, r.Index, r.At); err != nil {
		return nil, fmt.Errorf("serve a feed: %w", err)
	}
	if lags {
		return nil, fmt.Errorf("serve a feed: this host has not applied entry %d yet: %w", r.Index, errdefs.ErrUnavailable)
	}

	f := &feed{src: src, states: shared, beat: r.beat(), view: s.Policy.NewView(rpc.Peer(ctx), s.Sealer(r.Key))}
	f.ctx, f.cancel = context.WithCancel(ctx)
	return f, nil
}

// feed is one worker's stream. Updates are built on demand in Read, so a slow worker gets fewer and blocks nobody.
type feed struct {
	ctx    context.Context // of the request
	cancel context.CancelFunc
	src    Source
	states *states       // caches the store's content for all feeds
	beat   time.Duration // the longest pause between two updates
	view   *authz.View   // filters the store for this worker

	last  *update      // nil before the first update
	state *state       // the unfiltered state that the last update was built from
	line  bytes.Buffer // the unread rest of last
}

// Read implements io.Reader.
func (f *feed) Read(b []byte) (int, error) {
	if f.line.Len() == 0 {
		if err := f.next(); err != nil {
			return 0, err
		}
	}
	return f.line.Read(b)
}

// Close implements io.Closer.
func (f *feed) Close() error {
	f.cancel()
	return nil
}

// next waits for a transaction or the time of a heartbeat, and encodes an update.
func (f *feed) next() error {
	if f.last != nil {
		if !f.last.Leads {
			return io.EOF
		}

		wait, cancel := context.WithTimeout(f.ctx, f.beat)
		err := f.src.WaitApplied(wait, f.last.Index+1)
		broken := err != nil && wait.Err() == nil
		cancel()
		if broken {
			return err
		}
	}
	if err := f.ctx.Err(); err != nil {
		return err
	}

	u := update{Status: f.src.Status()} // before the state is read, which is therefore no older than the index
	// An incomplete view lacks a secret, so the same state is filtered again.
	if f.last != nil && u.Index == f.last.Index && !f.view.Incomplete() {
		u.Rev = f.last.Rev // nothing has changed: send a heartbeat
	} else if err := f.compare(&u); err != nil {
		return err
	}

	line := u
	if f.last != nil && slices.Equal(u.Peers, f.last.Peers) {
		line.Peers = nil // the worker keeps the list that it has
	}

	f.last = &u
	return json.NewEncoder(&f.line).Encode(line)
}

// compare adds the changes since the last update to u.
func (f *feed) compare(u *update) error {
	now, err := f.states.at(f.ctx, f.src, u.Index)
	if err != nil {
		return err
	}

	if f.state == nil {
		u.Put = f.view.ReadablePairs(now.pairs)
	} else {
		// Collect the changes of the filtered keys first, then of the keys that the worker sees unfiltered.
		c := f.states.between(f.state, now)
		u.Put, u.Del = diff(f.view.Refilter(now.pairs, c.keys))
		u.Put = append(u.Put, slices.DeleteFunc(slices.Clone(c.put), func(p store.Pair) bool { return !f.view.IsReadableAsStored(p.Key) })...)
		u.Del = append(u.Del, slices.DeleteFunc(slices.Clone(c.del), func(key string) bool { return !f.view.IsReadableAsStored(key) })...)
	}
	if len(f.view.Range(node.Key(f.view.Worker))) == 0 {
		return fmt.Errorf("node %s is no member: %w", f.view.Worker, errdefs.ErrPermissionDenied)
	}

	u.Index, u.Rev, u.At, f.state = now.index, now.rev, now.at, now
	return nil
}
