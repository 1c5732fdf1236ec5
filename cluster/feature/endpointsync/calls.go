package endpointsync

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/containerd/errdefs"

	"github.com/minictl/minictl/cluster/data/node"
	"github.com/minictl/minictl/cluster/data/records"
	"github.com/minictl/minictl/cluster/network/rpc"
)

// A record holds a container's names and addresses on one network. Its owner is the host that runs the container, and a
// snapshot is all of one owner's records. callRecords pushes the caller's changes, and callSnapshots fetches snapshots.

var (
	callRecords   = rpc.Call[records.Update, recordsReply]{Name: "records", Callers: rpc.Members, Idempotent: true}
	callSnapshots = rpc.Call[snapshotsRequest, snapshotsReply]{Name: "snapshots", Callers: rpc.Members, Idempotent: true}
)

// callTimeout bounds a background call to a member.
const callTimeout = 2 * time.Second

// applyTimeout bounds applying one remote change. The work outlives the sender's request, because the records are
// already merged.
const applyTimeout = 10 * time.Second

type recordsReply struct {
	NeedFull bool            `json:"needFull,omitempty"` // the update builds on a version that the receiver lacks
	Have     records.Version `json:"have"`               // the receiver's version of the sender's records
}

type snapshotsRequest struct {
	Owners []string `json:"owners,omitempty"` // empty: all
}

type snapshotsReply struct {
	Updates []records.Update `json:"updates"`
}

// Handlers returns the calls that this package serves.
func (r *Replicator) Handlers() rpc.Handlers {
	return rpc.Handlers{
		callRecords.Handle(r.serveRecords),
		callSnapshots.Handle(r.serveSnapshots),
	}
}

// serveRecords merges a member's update. A member may push only its own records.
func (r *Replicator) serveRecords(ctx context.Context, u records.Update) (recordsReply, error) {
	if peer := rpc.Peer(ctx); string(peer) != u.Owner {
		return recordsReply{}, fmt.Errorf("node %s may not change the records of %s: %w", peer, u.Owner, errdefs.ErrPermissionDenied)
	}
	out, err := r.apply(ctx, rpc.Peer(ctx), u)
	// Success tells the sender that the records are in effect. A daemon that is still starting has only stored them.
	if err == nil && !out.NeedFull && !r.ready.Load() {
		err = rpc.ErrStarting
	}
	return recordsReply{NeedFull: out.NeedFull, Have: out.Have}, err
}

func (r *Replicator) serveSnapshots(_ context.Context, req snapshotsRequest) (snapshotsReply, error) {
	owners := slices.Compact(slices.Sorted(slices.Values(req.Owners)))
	if len(owners) == 0 {
		for owner := range r.table.digest() {
			owners = append(owners, owner)
		}
	}
	var reply snapshotsReply
	for _, owner := range owners {
		if u, ok := r.table.full(owner); ok {
			reply.Updates = append(reply.Updates, u)
		}
	}
	return reply, nil
}

// apply merges another host's update, which the member from has sent, and waits for the daemon to apply it.
func (r *Replicator) apply(ctx context.Context, from node.ID, u records.Update) (records.Outcome, error) {
	defer r.table.lockOwner(u.Owner)()
	out, err := r.table.mergeUpdate(u)
	if err != nil {
		return out, err
	}

	changed := out.Networks
	if string(from) == u.Owner && !out.NeedFull {
		changed = slices.Concat(changed, r.table.confirm(from))
	}

	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), applyTimeout)
	defer cancel()

	// After a timeout the owner resends its records. The merge then finds no change, but the daemon must still apply
	// the records, so the affected networks are remembered.
	networks := r.table.takeUnapplied(u.Owner, changed)
	if err = r.NotifyChanged(ctx, networks); err != nil && ctx.Err() != nil {
		r.table.setUnapplied(u.Owner, networks)
	}
	return out, err
}
