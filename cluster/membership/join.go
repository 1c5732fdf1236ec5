package membership

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"time"

	"github.com/containerd/errdefs"

	"github.com/minictl/minictl/cluster/component/core"
	"github.com/minictl/minictl/cluster/data/identity"
	"github.com/minictl/minictl/cluster/data/node"
	"github.com/minictl/minictl/cluster/data/statedir"
	"github.com/minictl/minictl/cluster/network/rpc"
	"github.com/minictl/minictl/cluster/network/transport"
	"github.com/minictl/minictl/cluster/replica"
)

// A standalone host is in no cluster with others, and has a store of its own. Endpoint records are the names and addresses
// of containers on the cluster's networks, which the hosts share with each other.

// joinTimeout bounds each half of a join: the admission, and catching up afterwards. Hosts that join together change raft's
// voters, and on busy machines each change may cost an election.
const joinTimeout = time.Minute

// JoinOptions name the cluster to join and this host's addresses in it.
type JoinOptions struct {
	Token  string
	Remote string // HOST or HOST:PORT of any manager

	// Availability is the node's initial availability; see node.Spec.
	Availability string

	// Guessed means that no operator has chosen Advertise. A host behind NAT then advertises its public address instead, or
	// only dials out.
	Guessed bool

	core.InitOptions
}

// Join makes a standalone host a member of another cluster. On return the host has its share of the store and the endpoint
// records, and the cluster has the host's node record. Join is refused while the host's own store holds objects, and rolls
// back on failure.
func (m *Membership) Join(ctx context.Context, opts JoinOptions) error {
	if err := m.env.Ops.Begin("join"); err != nil {
		return err
	}
	defer m.env.Ops.Unlock()

	if err := m.env.RequireRaft("join"); err != nil {
		return err
	}
	if err := m.env.RequireStandalone("join"); err != nil {
		return err
	}

	request, err := m.newJoinRequest(ctx, opts)
	if err != nil {
		return fmt.Errorf("join cluster: %w", err)
	}
	reply, creds, err := m.cfg.JoinClient.RequestAdmission(ctx, request)
	if err == nil && reply.KeyInUse { // this machine is a clone of a member
		reply, creds, err = m.retryWithNewKey(ctx, request)
	}
	if err != nil {
		return fmt.Errorf("join cluster: %w", err)
	}

	previousState := m.env.Local.State()
	ctx, cancel := m.env.Ops.WithTimeout(ctx, joinTimeout)
	defer cancel()

	if err := m.enterCluster(ctx, reply, creds); err != nil {
		m.undoAdmission(reply.Responder, withDefaultPort(opts.Remote))
		undoErr := m.restoreStandalone(previousState)
		return errors.Join(fmt.Errorf("join cluster: %w", err), undoErr)
	}

	m.cfg.Addresses.RecordInterfaces()
	m.env.Log.Info("joined cluster", "cluster", reply.Cluster, "nodes", len(reply.Nodes))
	return nil
}

// newJoinRequest validates the options, and checks that this host's store is empty.
func (m *Membership) newJoinRequest(ctx context.Context, opts JoinOptions) (JoinRequest, error) {
	token, err := identity.ParseToken(opts.Token)
	if err != nil {
		return JoinRequest{}, err
	}
	if err := m.env.Config.Kinds.CheckEmpty(ctx, m.env.Store); err != nil {
		return JoinRequest{}, err
	}
	self := opts.ApplyTo(m.env.Local.Self())
	if err := self.Check(); err != nil {
		return JoinRequest{}, err
	}
	return JoinRequest{Remote: opts.Remote, Token: token, Self: self, Availability: opts.Availability, Guessed: opts.Guessed}, nil
}

// retryWithNewKey gives this host a new key, and with it a new ID, and requests admission again.
func (m *Membership) retryWithNewKey(ctx context.Context, request JoinRequest) (AdmitReply, *identity.Credentials, error) {
	m.env.Log.Warn("another host has this host's key; generating a new one", "was", request.Self.ID)
	if err := m.closeEmptyStore(ctx); err != nil {
		reopenErr := m.cfg.Lifecycle.OpenStoreOrRetry()
		return AdmitReply{}, nil, errors.Join(err, reopenErr)
	}
	if err := m.cfg.Lifecycle.ResetToStandalone(); err != nil {
		return AdmitReply{}, nil, err
	}

	request.Self.ID = m.env.Local.Self().ID
	reply, creds, err := m.cfg.JoinClient.RequestAdmission(ctx, request)
	if err == nil && reply.KeyInUse {
		err = fmt.Errorf("the member at %s reports a newly generated key as in use: %w", request.Remote, errdefs.ErrInternal)
	}
	return reply, creds, err
}

// closeEmptyStore closes a standalone host's store. It fails if a user has created an object since the join began.
func (m *Membership) closeEmptyStore(ctx context.Context) error {
	closeErr := m.env.LocalStore.CloseBackend()
	return errors.Join(closeErr, m.env.Config.Kinds.CheckEmpty(ctx, m.env.LocalStore.Backend()))
}

// enterCluster replaces this host's own store with the store of the cluster that has admitted it.
func (m *Membership) enterCluster(ctx context.Context, reply AdmitReply, creds *identity.Credentials) error {
	const bootstrap = false // the new store is filled by the cluster, and does not start one of its own
	dir := m.env.Local.Dir()
	steps := []struct {
		name string // tests inject a failure by this name
		run  func() error
	}{
		{"join-credentials", func() error { return creds.Save(dir.Identity()) }},
		{"join-close", func() error { return m.closeEmptyStore(ctx) }},
		{"join-drop", func() error { return os.RemoveAll(dir.Raft()) }},
		{"join-adopt", func() error { return m.saveMembership(reply) }},
		{"join-listen", func() error { return m.cfg.Port.ListenWith(creds) }},
		{"join-replica", func() error { return m.env.LocalStore.Reopen(ctx, bootstrap) }},
		{"join-settle", func() error { return m.cfg.JoinClient.NewPendingJoin(reply).CatchUp(ctx) }},
	}
	for _, step := range steps {
		if err := m.env.Config.RunStep(step.name, step.run); err != nil {
			return err
		}
	}
	return m.env.Config.Step("join-done")
}

// saveMembership persists the cluster's identity, keys and nodes from the reply.
func (m *Membership) saveMembership(reply AdmitReply) error {
	self, ok := reply.Node(m.env.Local.Self().ID)
	if !ok {
		return fmt.Errorf("the member's answer does not name this host: %w", errdefs.ErrInvalidArgument)
	}
	if err := m.cfg.Keyring.Add(reply.SealingKeys...); err != nil {
		return err
	}

	return m.env.Local.Adopt(func(state *statedir.State) {
		state.Clustered = true
		state.Cluster = reply.Cluster
		state.Epoch = reply.Epoch
		state.Past = reply.PastEpochs
		state.Self = self
		state.Feed = self.IsWorker() // a worker gets a filtered feed of the store in place of raft
		state.Keys = reply.GossipKeys
		state.Authority = reply.Roots.Generation
		state.Nodes = reply.Nodes
		state.NodesRev = reply.NodesRev
	})
}

// undoAdmission asks the admitting manager to delete this host's node record, at addr, which is known to work. If that
// fails, this host's next Join reuses the record.
func (m *Membership) undoAdmission(manager node.ID, addr string) {
	session := m.env.Peers.Session()
	if session == nil {
		return
	}

	client := rpc.NewClient(func(ctx context.Context, id node.ID) (net.Conn, error) {
		return session.Transport.DialAddr(ctx, string(id), addr, transport.RPC)
	}, nil)
	defer client.Close()

	ctx, cancel := context.WithTimeout(m.env.Ops.Context(), core.CallTimeout)
	defer cancel()
	if err := replica.AskForget(ctx, client, manager, m.env.Local.Self().ID); err != nil {
		m.env.Log.Warn("cannot undo the failed join on the admitting member", "node", manager, "err", err)
	}
}

// restoreStandalone returns this host to the state that it had before a failed Join.
func (m *Membership) restoreStandalone(previousState statedir.State) error {
	m.env.Peers.StopSession()
	m.env.LocalStore.CloseBackend()

	// Keep the store only if it is still this host's own, and users have created objects in it meanwhile. The flag Rejoining
	// makes the next opening drop the store.
	isOwnStore := !m.env.Local.Clustered()
	keepStore := isOwnStore && m.env.Config.Kinds.CheckEmpty(m.env.Ops.Context(), m.env.LocalStore.Backend()) != nil
	previousState.Rejoining = !keepStore

	m.env.Local.SetState(previousState)
	m.env.Endpoints.DropRemote()
	return m.cfg.Lifecycle.OpenStoreOrRetry()
}
