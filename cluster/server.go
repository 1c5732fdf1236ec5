package cluster

import (
	"context"
	"slices"

	"github.com/minictl/minictl/cluster/data/authz"
	"github.com/minictl/minictl/cluster/data/identity"
	"github.com/minictl/minictl/cluster/data/keyring"
	"github.com/minictl/minictl/cluster/feature/encryption"
	"github.com/minictl/minictl/cluster/feature/reach"
	"github.com/minictl/minictl/cluster/feature/readmit"
	"github.com/minictl/minictl/cluster/feature/sealing"
	"github.com/minictl/minictl/cluster/feature/trust"
	"github.com/minictl/minictl/cluster/network/peers"
	"github.com/minictl/minictl/cluster/network/rpc"
	"github.com/minictl/minictl/cluster/network/transport"
	"github.com/minictl/minictl/cluster/replica"
	"github.com/minictl/minictl/cluster/replica/feed"
)

var (
	callAdmit       = rpc.Call[admitRequest, admitReply]{Name: "admit", Callers: rpc.Anyone} // with a join token
	callRejoin      = rpc.Call[readmit.Request, admitReply]{Name: "rejoin", Callers: rpc.Members, Idempotent: true}
	callMet         = rpc.Call[struct{}, struct{}]{Name: "met", Callers: rpc.Members, Idempotent: true}
	callRole        = rpc.Call[roleRequest, replica.Nodes]{Name: "role", Callers: rpc.Managers, Idempotent: true}
	callRoleChanged = rpc.Call[replica.Nodes, struct{}]{Name: "role-changed", Callers: rpc.Managers, Idempotent: true}
)

// server opens the control port, and routes what arrives there.
type server struct {
	*layers
	sealer     *sealing.Sealer
	authority  *trust.Manager
	trust      *Trust
	roster     *roster
	roles      *Roles
	admission  *admission
	encryption *encryption.Reconciler
	reach      *reach.Checker
}

// listen starts the session of the cluster that cluster.json names.
func (srv *server) listen() error {
	cred, err := srv.local.Key().LoadCredentials(srv.local.Dir().Identity())
	if err != nil {
		return err
	}
	if cred, err = srv.trust.renewed(cred, srv.cfg.Now()); err != nil {
		return err
	}
	return srv.startSession(cred)
}

// keepListening is listen, retried in the background. At boot its address may not exist yet.
func (srv *server) keepListening() {
	if err := srv.listen(); err != nil {
		srv.log.Warn("cannot listen on the cluster port yet, trying again", "err", err)
		srv.ops.spawn(srv.listenLater)
	}
}

func (srv *server) listenLater(ctx context.Context) {
	everySecond(ctx, func() (done bool) {
		if !srv.ops.tryLock() { // Close waits for this goroutine
			return false
		}
		defer srv.ops.unlock()
		return !srv.local.Clustered() || srv.peers.Session() != nil || ctx.Err() != nil || srv.listen() == nil
	})
}

// startSession opens the port and starts gossip. Callers other than Open hold the operation lock.
func (srv *server) startSession(cred *identity.Credentials) error {
	s, err := srv.peers.Listen(srv.ops.ctx, cred, peers.Services{
		Calls:     srv.handlers(),
		Raft:      srv.replica.AcceptRaft,
		Digests:   srv.presence,
		Inquired:  srv.clones.Reply,
		Authorize: srv.roster.authorize,
		Untrusted: func(id string) { srv.ops.spawn(func(ctx context.Context) { srv.trust.renewVia(ctx, NodeID(id)) }) },
	})
	if err != nil {
		return err
	}

	srv.peers.SetSession(s)
	return nil
}

// handlers returns what each protocol serves without a daemon.
func (srv *server) handlers() map[transport.Protocol]rpc.Handlers {
	feeds := feed.Server{
		Policy: srv.cfg.Kinds.Policy(),
		Source: srv.replica.FeedSource,
		Admit:  srv.replica.AdmitWorker,
		Sealer: func(key keyring.Key) authz.Sealer { return srv.sealer.ForWorker(key) },
	}

	desk := srv.admission.desk
	return map[transport.Protocol]rpc.Handlers{
		transport.Join: append(srv.reach.JoinHandlers(),
			callAdmit.Handle(srv.admission.admit), readmit.CallPreviewByToken.Handle(desk.ServePreviewByToken)),
		transport.Rejoin: {callRejoin.Handle(srv.admission.serveRejoin), readmit.CallPreview.Handle(desk.ServePreview)},
		transport.Renew:  {trust.CallRenew.Handle(srv.trust.serveRenew)},
		transport.RPC: slices.Concat(
			srv.replica.Handlers(), feeds.Handlers(), srv.presence.Handlers(), srv.sealer.Handlers(), srv.authority.Handlers(),
			srv.reach.Handlers(), srv.encryption.Handlers(), srv.clocks.Handlers(),
			rpc.Handlers{
				callMet.Handle(srv.roster.serveMet),
				callRole.Handle(srv.roles.serveRole),
				callRoleChanged.Handle(srv.roles.own.serveChanged),
			},
		),
	}
}
