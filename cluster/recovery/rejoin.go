package recovery

import (
	"context"
	"fmt"
	"net"
	"strings"

	"github.com/containerd/errdefs"

	"github.com/minictl/minictl/cluster/component/core"
	"github.com/minictl/minictl/cluster/data/fence"
	"github.com/minictl/minictl/cluster/data/node"
	"github.com/minictl/minictl/cluster/feature/readmit"
	"github.com/minictl/minictl/cluster/membership"
	"github.com/minictl/minictl/cluster/network/rpc"
	"github.com/minictl/minictl/cluster/network/transport"
)

// Each takeover (`cluster recover`) starts a new epoch, and the hosts that share an epoch are a partition. This file decides
// which other partition this host rejoins, and asks a manager there for admission. switch.go then replaces the local store.
//
// An epoch is a generation of the cluster's store. A fence is a host's cluster ID with its current and past epochs.
// Comparing two fences shows whether the other host is ahead, behind, or of a foreign cluster.

// FollowTakeovers rejoins whenever a member is seen in a later epoch, until ctx ends. That needs no confirmation, because
// an operator has ordered the takeover.
func (r *Recovery) FollowTakeovers(ctx context.Context) {
	for {
		select {
		case member := <-r.env.Peers.Superseded():
			r.env.Ops.Go(func(ctx context.Context) { r.followTakeover(ctx, member) })
		case <-ctx.Done():
			return
		}
	}
}

// followTakeover rejoins the cluster through a member in a later epoch.
func (r *Recovery) followTakeover(ctx context.Context, member node.ID) {
	if !r.env.Ops.TryLock() {
		return // the next contact with such a member retries
	}
	if ctx.Err() != nil || !r.env.Local.Clustered() {
		r.env.Ops.Unlock()
		return
	}
	const discard = false
	pending, err := r.rejoinThrough(ctx, member, discard)
	r.env.Ops.Unlock()

	if err != nil {
		r.env.Log.Warn("cannot rejoin after a takeover, will retry", "node", member, "name", r.env.Local.NameOf(member), "err", err)
		return
	}
	r.catchUp(ctx, pending)
}

// Rejoin resolves a split in which both partitions were taken over: this host abandons its store and joins the other
// partition. via is the name or ID of a manager in that partition, and may be empty if there is only one other partition.
//
// After an error this host may be in either partition. If it has switched, it finishes in the background.
func (r *Recovery) Rejoin(ctx context.Context, via string) error {
	return r.runRejoinCommand(ctx, func() (*membership.PendingJoin, error) {
		manager, err := r.pickManager(ctx, via)
		if err != nil {
			return nil, err
		}
		const discard = true
		return r.rejoinThrough(ctx, manager, discard)
	})
}

// runRejoinCommand calls rejoin under the operation lock, and then waits for this host to catch up.
func (r *Recovery) runRejoinCommand(ctx context.Context, rejoin func() (*membership.PendingJoin, error)) error {
	if err := r.env.Ops.Begin("rejoin"); err != nil {
		return err
	}
	pending, err := rejoin()
	r.env.Ops.Unlock()

	if err != nil {
		return fmt.Errorf("rejoin cluster: %w", err)
	}
	r.catchUp(ctx, pending)
	return nil
}

// catchUp waits until this host has the new partition's state. It runs without the operation lock, because the new partition
// may be abandoned in turn and force another rejoin.
func (r *Recovery) catchUp(ctx context.Context, pending *membership.PendingJoin) {
	if !pending.IsListening() {
		return // the port is being retried in the background
	}
	ctx, cancel := r.env.Ops.WithTimeout(ctx, core.OperationTimeout)
	defer cancel()
	if err := pending.CatchUp(ctx); err != nil {
		r.env.Log.Warn("rejoined, but not caught up yet", "err", err) // Roster.EnsureRaftPeer retries
	}
}

// pickManager returns a manager of the partition to rejoin. via, unless it is empty, is that manager's name or ID.
func (r *Recovery) pickManager(ctx context.Context, via string) (node.ID, error) {
	if err := r.env.RequireRaft("rejoin"); err != nil {
		return "", err
	}
	r.env.Peers.Revisit(ctx) // updates OtherEpochs

	// No manager follows a worker into a later epoch. If the managers of that epoch are gone, the worker has to go back.
	mayGoBack := r.env.Local.Self().IsWorker() && !r.env.LocalStore.HasLeader()

	var candidates []node.ID
	var names []string
	epochs := map[string]bool{}
	for _, other := range r.env.Peers.OtherEpochs() {
		if other.How == fence.Behind && !mayGoBack {
			continue
		}
		name := r.env.Local.NameOf(other.ID)
		matchesVia := via == "" || via == string(other.ID) || via == name
		if matchesVia && r.env.Local.IsManager(other.ID) {
			candidates = append(candidates, other.ID)
			names = append(names, name)
			epochs[other.Epoch] = true
		}
	}

	if len(candidates) == 0 {
		return "", r.noPartitionError(via)
	}
	if len(epochs) > 1 {
		return "", fmt.Errorf("there are several other partitions: name a host of the one to join: %s: %w",
			strings.Join(names, ", "), errdefs.ErrInvalidArgument)
	}
	return candidates[0], nil
}

// noPartitionError explains why pickManager has found no manager.
func (r *Recovery) noPartitionError(via string) error {
	if reason := r.env.Peers.Refused(); reason != "" {
		return fmt.Errorf("the managers refuse this host: %s: %w", reason, errdefs.ErrPermissionDenied)
	}
	if via != "" {
		return fmt.Errorf("%s has not been seen in another partition of this cluster: %w", via, errdefs.ErrFailedPrecondition)
	}
	return fmt.Errorf("no host has been seen in another partition of this cluster: there is nothing to join again.\n"+
		"If a host has a new address, first run:\n    minictl cluster find NODE ADDRESS\n"+
		"If the two hosts do not know each other:\n    minictl cluster rejoin --token TOKEN ADDRESS: %w",
		errdefs.ErrFailedPrecondition)
}

// rejoinThrough moves this host into the manager's partition. discard means that an operator has chosen to give up this
// host's epoch, even if the manager's epoch does not succeed it. The caller holds the operation lock.
func (r *Recovery) rejoinThrough(ctx context.Context, manager node.ID, discard bool) (*membership.PendingJoin, error) {
	ctx, cancel := r.env.Ops.WithTimeout(ctx, core.OperationTimeout)
	defer cancel()

	reply, err := r.requestReadmission(ctx, manager, discard)
	if err != nil {
		return nil, err
	}
	if err := r.prepareSwitch(ctx, reply); err != nil {
		return nil, err
	}
	liveMembers := r.closePort()
	return r.switchPartition(ctx, reply, liveMembers)
}

// requestReadmission asks the manager to admit this host to its partition, and validates the reply.
func (r *Recovery) requestReadmission(ctx context.Context, manager node.ID, discard bool) (membership.AdmitReply, error) {
	csr, err := r.env.Local.Key().Request()
	if err != nil {
		return membership.AdmitReply{}, err
	}
	request := r.newRejoinRequest(discard)
	request.Signing = csr

	client := r.newRejoinClient()
	defer client.Close()
	reply, err := membership.CallRejoin.Do(ctx, client, manager, request)
	if err != nil {
		return membership.AdmitReply{}, err
	}
	if err := reply.Check(); err != nil {
		return membership.AdmitReply{}, err
	}

	// The manager's epoch must by now count this host's epoch as past. The exception is a worker that discards its epoch: it
	// leaves its partition alone, and the epoch goes on for the other hosts.
	relation := request.Fence.Compare(fence.Fence{Cluster: reply.Cluster, Epoch: reply.Epoch, Past: reply.PastEpochs})
	self, _ := reply.Node(r.env.Local.Self().ID)
	leavesAlone := discard && self.IsWorker() && relation != fence.Foreign
	if relation != fence.Ahead && !leavesAlone {
		return membership.AdmitReply{}, fmt.Errorf("node %s does not know epoch %s of this host: %w",
			r.env.Local.NameOf(manager), request.Fence.Epoch, errdefs.ErrFailedPrecondition)
	}
	return reply, nil
}

// newRejoinRequest describes this host to the partition that it wants to enter.
func (r *Recovery) newRejoinRequest(discard bool) readmit.Request {
	state := r.env.Local.State()
	return readmit.Request{Fence: state.Fence(), Discard: discard, Encrypted: state.Self.Tunnel.Encrypted}
}

// newRejoinClient returns a client for calls to members in other epochs.
func (r *Recovery) newRejoinClient() *rpc.Client {
	return rpc.NewClient(func(ctx context.Context, id node.ID) (net.Conn, error) {
		session := r.env.Peers.Session()
		if session == nil {
			return nil, fmt.Errorf("this host is not listening: %w", errdefs.ErrUnavailable)
		}
		if lastSeenAt := r.env.Peers.SightedAt(id); lastSeenAt.IsValid() {
			return session.Transport.DialAddr(ctx, string(id), lastSeenAt.String(), transport.Rejoin)
		}
		return session.Transport.Dial(ctx, string(id), transport.Rejoin)
	}, nil)
}
