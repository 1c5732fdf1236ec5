package endpointsync

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/containerd/errdefs"

	"github.com/minictl/minictl/cluster/data/node"
	"github.com/minictl/minictl/cluster/data/records"
	"github.com/minictl/minictl/cluster/network/rpc"
	"github.com/minictl/minictl/runtime/wait"
)

// versions is the digest that members exchange by gossip: the version of each snapshot that the sender holds, by owner.
// A snapshot is all the endpoint records (containers' names and addresses) of one host, their owner.
type versions struct {
	From     node.ID                    `json:"from"`
	Versions map[string]records.Version `json:"versions"`
}

func decodeVersions(b []byte) (versions, error) {
	var v versions
	if err := json.Unmarshal(b, &v); err != nil {
		return versions{}, fmt.Errorf("decode record versions: %w: %w", err, errdefs.ErrInvalidArgument)
	}
	if v.From == "" {
		return versions{}, fmt.Errorf("decode record versions: no sender: %w", errdefs.ErrInvalidArgument)
	}
	return v, nil
}

// State returns the digest for gossip to send to another member.
func (r *Replicator) State() []byte {
	b, err := json.Marshal(versions{From: r.host.Self().ID, Versions: r.table.digest()})
	if err != nil {
		return nil
	}
	return b
}

// StateFrom queues another member's digest for comparison.
func (r *Replicator) StateFrom(b []byte) {
	v, err := decodeVersions(b)
	if err != nil {
		r.log.Warn("ignored gossip state", "err", err)
		return
	}
	r.events.add(event{versions: &v})
}

// compare handles another member's digest, and fetches the snapshots that are newer there. If the member holds a higher
// version of this host's own records, from an earlier run, compare raises this host's version above it and has the
// records sent to all members again.
func (r *Replicator) compare(ctx context.Context, v versions) {
	if r.table.supersede(v.Versions[string(r.host.Self().ID)]) {
		for _, n := range r.host.Live() {
			r.events.add(event{behind: n.ID})
		}
	}

	r.scheduleCatchUp(v.From) // catchUp may have given up on the sender

	missing := slices.DeleteFunc(r.table.missing(v.Versions), func(owner string) bool {
		if owner == string(v.From) || !r.host.StateOf(node.ID(owner)).Alive() {
			return false
		}
		// Prefer a live owner's own snapshot. Trust the sender's copy only if the owner is unreachable.
		return r.askOwner(ctx, owner, v.Versions[owner]) == nil
	})
	if len(missing) == 0 {
		return
	}

	call, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()

	if err := r.Fetch(call, r.host, v.From, missing); err != nil {
		r.log.Debug("could not fetch records", "node", v.From, "err", err)
	}
}

// askOwner fetches a snapshot from its owner, unless version want has arrived meanwhile. Concurrent calls share one
// fetch, because a starting host gets the digests of all members at once, and each digest lists every owner.
func (r *Replicator) askOwner(ctx context.Context, owner string, want records.Version) error {
	_, err, _ := r.asking.Do(fmt.Sprint(owner, want), func() (any, error) {
		if len(r.table.missing(map[string]records.Version{owner: want})) == 0 {
			return nil, nil
		}

		ctx, cancel := context.WithTimeout(ctx, callTimeout/2)
		defer cancel()
		return nil, r.Fetch(ctx, r.host, node.ID(owner), []string{owner})
	})
	return err
}

// catchUp exchanges snapshots with a member. It retries while the member is alive, and gives up when the backoff
// reaches its maximum. A signal on more cuts a pause short. After an attempt has timed out, the next gets twice the
// time, since the member may still be busy with the first.
func (r *Replicator) catchUp(ctx context.Context, id node.ID, more <-chan struct{}) {
	backoff := wait.Backoff{Min: 100 * time.Millisecond, Max: 10 * time.Second}
	timeouts := wait.Backoff{Min: callTimeout, Max: applyTimeout}
	timeout := timeouts.Next()
	for pause := backoff.Next(); pause < backoff.Max; pause = backoff.Next() {
		if !r.host.StateOf(id).Alive() {
			return // handleStateChange starts a new catch-up when the member is back
		}

		call, cancel := context.WithTimeout(ctx, timeout)
		err := r.Fetch(call, r.host, id, []string{string(id)})
		if err == nil { // even if the push fails, so that two starting daemons do not wait for each other
			r.table.markSynced(id)
		}
		err = errors.Join(err, r.pushFull(call, id))
		if call.Err() != nil {
			timeout = timeouts.Next()
		}
		cancel()
		if err == nil {
			return
		}

		r.log.Debug("cannot exchange records with a member", "node", id, "err", err)
		select {
		case <-time.After(pause):
		case <-more:
		case <-ctx.Done():
			return
		}
	}

	// The member is up but sends nothing. Its last known records are better than none.
	r.NotifyChanged(ctx, r.table.confirm(id))
}

// Fetch downloads and merges the snapshots of the given owners, or of all owners if none is given. If from is a worker,
// only that worker's own snapshot is accepted.
func (r *Replicator) Fetch(ctx context.Context, client rpc.Sender, from node.ID, owners []string) error {
	reply, err := callSnapshots.Do(ctx, client, from,
		snapshotsRequest{Owners: owners})
	if err != nil {
		return err
	}
	for _, u := range reply.Updates {
		requested := len(owners) == 0 || slices.Contains(owners, u.Owner)
		if u.Owner == string(r.host.Self().ID) || !requested {
			continue
		}
		if u.Owner != string(from) && !r.host.IsManager(from) {
			continue
		}
		if _, err := r.apply(ctx, from, u); err != nil {
			r.log.Warn("ignored records", "node", from, "owner", u.Owner, "err", err)
		}
	}
	return nil
}
