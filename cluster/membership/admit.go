package membership

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/netip"
	"time"

	"github.com/containerd/errdefs"

	"github.com/minictl/minictl/cluster/component/core"
	"github.com/minictl/minictl/cluster/data/authz"
	"github.com/minictl/minictl/cluster/data/keyring"
	"github.com/minictl/minictl/cluster/data/keyspace"
	"github.com/minictl/minictl/cluster/data/node"
	"github.com/minictl/minictl/cluster/feature/encryption"
	"github.com/minictl/minictl/cluster/feature/reach"
	"github.com/minictl/minictl/cluster/feature/readmit"
	"github.com/minictl/minictl/cluster/feature/takeover"
	"github.com/minictl/minictl/cluster/feature/trust"
	"github.com/minictl/minictl/cluster/network/rpc"
	"github.com/minictl/minictl/cluster/store"
)

// An epoch is a generation of the cluster's store. A new one starts when a host takes the cluster over after a lost
// quorum, or restores a backup. A member from another epoch is rejected until it rejoins.

// Admitter is the manager's side of a join. It admits new hosts by their join token, and takes members back that were left
// in another epoch by a recovery from a lost quorum. Any manager can admit, because the CA is in the store.
type Admitter struct {
	env         *core.Env
	keyring     *keyring.Ring
	authority   *trust.Manager
	ledger      *takeover.Ledger // lists the hosts that have been missing since a recovery
	readmission *readmit.Server  // decides whether a former member may come back
}

// NewAdmitter returns an Admitter.
func NewAdmitter(env *core.Env, ring *keyring.Ring, authority *trust.Manager, ledger *takeover.Ledger, server *readmit.Server) *Admitter {
	return &Admitter{env: env, keyring: ring, authority: authority, ledger: ledger, readmission: server}
}

// JoinHandlers returns the calls for hosts that present a join token.
func (a *Admitter) JoinHandlers() rpc.Handlers {
	return rpc.Handlers{
		callAdmit.Handle(a.serveAdmit),
		readmit.CallPreviewByToken.Handle(a.readmission.ServePreviewByToken),
	}
}

// RejoinHandlers returns the calls for members in another epoch.
func (a *Admitter) RejoinHandlers() rpc.Handlers {
	return rpc.Handlers{
		CallRejoin.Handle(a.serveRejoin),
		readmit.CallPreview.Handle(a.readmission.ServePreview),
	}
}

// serveAdmit adds the calling host to the cluster, and signs its certificate.
func (a *Admitter) serveAdmit(ctx context.Context, request admitRequest) (AdmitReply, error) {
	if err := a.env.RequireManager("admit a host"); err != nil {
		return AdmitReply{}, err
	}

	// The caller has no certificate yet. The join token alone authenticates it, and also decides its role.
	role, err := a.authority.CheckToken(ctx, request.Secret)
	if err != nil {
		return AdmitReply{}, err
	}

	ca, err := a.authority.Authority(ctx)
	if err != nil {
		return AdmitReply{}, err
	}
	sign := ca.Sign
	if role == node.Worker {
		sign = ca.SignWorker
	}
	cert, id, err := sign(request.CSR, a.env.Config.Now())
	if err != nil {
		return AdmitReply{}, err
	}

	record := request.Node
	record.ID = node.ID(id)
	record.Role = role
	record.Joined = time.Now().UTC().Truncate(time.Second)
	if existing, ok := a.env.Local.Node(record.ID); ok {
		record.Joined = existing.Joined // a retry must not change the record of a host that still looks active
	}
	if err := a.checkAdmissible(ctx, record, request.Rejoin); err != nil {
		return AdmitReply{}, err
	}

	// In an encrypted cluster the host's first record must say so, or the host would send containers' traffic in clear.
	record.Tunnel.Encrypted = request.Rejoin != nil && request.Rejoin.Encrypted
	record.Tunnel, err = encryption.Admit(ctx, a.env.Store, record, a.env.Local.Known())
	if err != nil {
		return AdmitReply{}, err
	}
	if a.isKeyInUse(ctx, record) {
		return AdmitReply{KeyInUse: true}, nil
	}
	if err := a.commitAdmission(ctx, record, request); err != nil {
		return AdmitReply{}, err
	}
	a.env.Log.Info("admitted node", "node", record.ID, "name", record.Name, "addr", record.Addr.String(), "role", role)

	reply, err := a.buildReply(ctx, record.ID)
	if err != nil {
		return AdmitReply{}, err
	}
	reply.Certificate = cert
	reply.Authority = ca.Cert.Raw
	return reply, nil
}

// checkAdmissible returns an error if a host with this record must not join. rejoin is nil for a new host.
func (a *Admitter) checkAdmissible(ctx context.Context, record node.Node, rejoin *readmit.Request) error {
	if err := record.Check(); err != nil {
		return err
	}
	// The migrations take every host in the store for one of the previous release, and give it the rights that it had there.
	if isSettled := a.env.Config.IsSettled; rejoin == nil && isSettled != nil && !isSettled() {
		return fmt.Errorf("the cluster is switching to another release: join when that has ended: %w", errdefs.ErrFailedPrecondition)
	}
	if rejoin != nil {
		if err := a.readmission.CheckToken(ctx, record.ID, record.Role, *rejoin); err != nil {
			return err
		}
	}
	// The members must be able to exchange packets with the host's addresses.
	if err := reach.Admissible(record, a.env.Local.Self(), a.env.Local.Known()); err != nil {
		return err
	}
	if record.IsWorker() {
		return a.checkWorker(ctx, record)
	}
	return nil
}

// checkWorker makes the additional checks for a joining worker.
func (a *Admitter) checkWorker(ctx context.Context, record node.Node) error {
	if record.Witness {
		return fmt.Errorf("a witness votes, so it needs a manager's token: `minictl cluster token` prints one: %w",
			errdefs.ErrInvalidArgument)
	}

	pairs, _, err := a.env.Store.Range(ctx, keyspace.NodePrefix, store.ReadFromLeader)
	if err != nil {
		return err
	}
	nodes := node.DecodeAll(pairs, a.env.Log)
	if err := checkWorkerRecord(record, rpc.Source(ctx), nodes); err != nil {
		return fmt.Errorf("the record of %s: %w: %w", record.Name, err, errdefs.ErrInvalidArgument)
	}
	return nil
}

// checkWorkerRecord applies to a worker's first record the rules that apply when the worker updates its record later.
func checkWorkerRecord(record node.Node, source netip.Addr, nodes map[node.ID]node.Node) error {
	encoded, err := json.Marshal(record)
	if err != nil {
		return err
	}
	if err := authz.CheckText(encoded); err != nil {
		return err
	}
	return authz.CheckAddresses(record, source, nodes)
}

// isKeyInUse reports whether the joining host's key, from which its ID is derived, collides with a member's.
func (a *Admitter) isKeyInUse(ctx context.Context, record node.Node) bool {
	return a.env.Peers.IsClone(record.ID, record.Addr) || // a member with this ID is up at another address
		a.env.Peers.IsLinked(ctx, record.ID) || // a member with this ID is connected from behind NAT
		encryption.NumberTaken(record.ID, a.env.Local.Known()) // another ID has the same number in the WireGuard tunnel
}

// commitAdmission writes the admission to the store. The calls of Config.Step let tests inject failures.
func (a *Admitter) commitAdmission(ctx context.Context, record node.Node, request admitRequest) error {
	if err := a.env.Config.Step("admit"); err != nil {
		return err
	}
	if err := a.register(ctx, record, request.Availability); err != nil {
		return err
	}
	if request.Rejoin != nil {
		if err := a.readmission.Admitted(ctx, record, *request.Rejoin); err != nil {
			return err
		}
	}
	return a.env.Config.Step("admit-registered")
}

// register writes a joining host's node record and its initial availability in one transaction.
func (a *Admitter) register(ctx context.Context, record node.Node, availability string) error {
	err := node.Register(ctx, a.env.Store, record, func(txn *store.Txn) error {
		return errors.Join(
			a.ledger.StopAwaiting(ctx, record.ID, txn),
			node.FirstSpec(ctx, a.env.Store, record.ID, availability, txn),
		)
	})

	var taken *node.NameTakenError
	if errors.As(err, &taken) {
		return a.nameTakenError(record.Name, taken.Holder)
	}
	return err
}

func (a *Admitter) nameTakenError(name string, holder node.ID) error {
	location := ""
	if record, ok := a.env.Local.Known()[holder]; ok {
		location = " at " + record.Addr.Addr().String()
	}
	return fmt.Errorf("a node named %s is in the cluster already (%s%s).\n"+
		"Give this host another name:\n    minictl daemon --node-name NAME\n"+
		"Or, if that node is gone for good, run on a manager:\n    minictl node rm %[1]s: %[4]w",
		name, holder, location, errdefs.ErrAlreadyExists)
}

// buildReply returns the reply for an admitted host, without Certificate and Authority.
func (a *Admitter) buildReply(ctx context.Context, admitted node.ID) (AdmitReply, error) {
	pairs, revision, err := a.env.Store.Range(ctx, keyspace.NodePrefix, store.ReadFromLeader)
	if err != nil {
		return AdmitReply{}, err
	}

	state := a.env.Local.State()
	reply := AdmitReply{
		Cluster:    state.Cluster,
		Epoch:      state.Epoch,
		PastEpochs: state.Past,
		GossipKeys: state.Keys,
		Responder:  state.Self.ID,
		Alive:      []node.ID{state.Self.ID},
		NodesRev:   revision,
	}
	for _, pair := range pairs {
		if record, err := node.Decode(pair.Value); err == nil {
			reply.Nodes = append(reply.Nodes, record)
		}
	}
	if record, ok := reply.Node(admitted); ok && !record.IsWorker() {
		reply.SealingKeys = a.keyring.Keys()
		reply.History = a.env.LocalStore.History()
	}
	if _, roots, err := a.authority.Certificates(ctx); err == nil {
		reply.Roots = roots
	}
	for _, member := range a.env.Peers.Live() {
		reply.Alive = append(reply.Alive, member.ID)
	}
	return reply, nil
}

// serveRejoin readmits a member from another epoch.
func (a *Admitter) serveRejoin(ctx context.Context, request readmit.Request) (AdmitReply, error) {
	caller := rpc.Peer(ctx)
	issued, err := a.readmission.Member(ctx, caller, request)
	if err != nil {
		return AdmitReply{}, err
	}

	reply, err := a.buildReply(ctx, caller)
	if err != nil {
		return AdmitReply{}, err
	}
	reply.Certificate = issued.Certificate
	reply.Authority = issued.Authority
	reply.Roots = issued.Roots
	return reply, nil
}
