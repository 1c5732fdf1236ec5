// Package readmit decides whether a host may come back into its cluster as the node that it is, with its containers.
//
// A member from another part of a split cluster proves itself by its key, so it does not matter if either part has
// rotated its CA. A host that the cluster does not list, or that knows none of its managers, needs a join token, and
// passes the checks of a new host as well.
package readmit

import (
	"context"
	"fmt"
	"log/slog"

	"github.com/containerd/errdefs"

	"github.com/minictl/minictl/cluster/data/fence"
	"github.com/minictl/minictl/cluster/data/local"
	"github.com/minictl/minictl/cluster/data/node"
	"github.com/minictl/minictl/cluster/feature/encryption"
	"github.com/minictl/minictl/cluster/feature/takeover"
	"github.com/minictl/minictl/cluster/feature/trust"
	"github.com/minictl/minictl/cluster/store"
)

// An epoch is a generation of the cluster's store. Each takeover (`cluster recover`) starts a new one, and hosts in
// different epochs form separate partitions. A fence names a host's cluster, its epoch and the past epochs that this
// one has replaced. By its fence, a caller is Behind this host, Ahead of it, or Split from it if neither epoch has
// replaced the other.

// Request describes a host that asks to rejoin.
type Request struct {
	Fence     fence.Fence `json:"fence"`
	Discard   bool        `json:"discard,omitempty"`   // an operator chose to abandon the sender's partition
	Encrypted bool        `json:"encrypted,omitempty"` // it accepts no containers' packets in clear
	Signing   []byte      `json:"request,omitempty"`   // certificate request, PKCS #10; a host with a token sends it in its admission
}

// Config is what a Server is built from.
type Config struct {
	Log       *slog.Logger
	Local     *local.Host
	Store     store.Store
	Ledger    *takeover.Ledger // the store's record of takeovers, and of the hosts yet to rejoin
	Authority *trust.Manager

	// Accepted returns an error for a member that has not been accepted since the cluster was restored.
	Accepted func(node.ID) error
	// AddPast adds to this host's past epochs.
	AddPast func([]string)
	// Lacking returns the tasks, services and networks of a Work that the store does not have. Optional.
	Lacking func(context.Context, store.Store, Work) (Work, error)
}

// Server handles requests to rejoin. Any manager can serve them while there is a leader.
type Server struct{ cfg Config }

// New returns a Server.
func New(cfg Config) *Server { return &Server{cfg} }

// Member readmits a member that has shown its key. It returns its new credentials.
func (srv *Server) Member(ctx context.Context, id node.ID, r Request) (cred trust.RenewReply, err error) {
	if err := srv.checkMember(ctx, id, r); err != nil {
		return cred, err
	}

	// Due makes the authority sign even if its CA is no newer than the caller's. The counters of CA changes in two
	// epochs cannot be compared.
	if cred, err = srv.cfg.Authority.ServeRenew(ctx, trust.RenewRequest{Request: r.Signing, Due: true}); err != nil {
		return cred, err
	}

	if srv.cfg.Local.IsWorker(id) {
		return cred, srv.recorded(id, srv.cfg.Ledger.ReadmitWorker(ctx, id))
	}
	return cred, srv.supersede(ctx, id, append(r.Fence.Past, r.Fence.Epoch))
}

// checkMember returns an error unless the member may rejoin. One that is Behind needs no consent. One that is Split, or
// a worker that is Ahead, gives up an epoch that is still valid, so an operator must have chosen that (Discard).
func (srv *Server) checkMember(ctx context.Context, id node.ID, r Request) error {
	if err := srv.checkSelf(); err != nil {
		return err
	}
	if err := srv.cfg.Accepted(id); err != nil {
		return err
	}

	own, worker := srv.cfg.Local.State().Fence(), srv.cfg.Local.IsWorker(id)
	switch how := own.Compare(r.Fence); {
	case how == fence.Behind:
	case how == fence.Split, how == fence.Ahead && worker:
		if !r.Discard {
			return own.Check(r.Fence)
		}
	default:
		return fmt.Errorf("node %s has nothing to join again: %w", id, errdefs.ErrFailedPrecondition)
	}

	if worker && r.Discard {
		return srv.checkEncryption(ctx, r)
	}
	return nil
}

// CheckToken returns an error unless a host may come back with a token for that role.
func (srv *Server) CheckToken(ctx context.Context, id node.ID, role node.Role, r Request) error {
	if err := srv.checkSelf(); err != nil {
		return err
	}

	self := srv.cfg.Local.Self().Name
	was, member := srv.cfg.Local.Node(id)
	switch how := srv.cfg.Local.State().Fence().Compare(r.Fence); {
	case how == fence.Foreign:
		return fmt.Errorf("%s is of another cluster than this host: to move there, run `minictl cluster leave` and `minictl cluster join`: %w",
			self, errdefs.ErrFailedPrecondition)
	case member && was.IsWorker() && role != node.Worker:
		return fmt.Errorf("%s is a worker there, and this is a manager's token: run `minictl cluster token --role worker` on %s: %w",
			was.Name, self, errdefs.ErrInvalidArgument)
	case member && !was.IsWorker() && role == node.Worker:
		return fmt.Errorf("%s is a manager there, and this is a worker's token: run `minictl node demote %[1]s` or `minictl cluster token` on %s: %w",
			was.Name, self, errdefs.ErrInvalidArgument)
	case member && !was.IsWorker() && how == fence.Same: // it would drop its replica, and raft must not forget its vote
		return fmt.Errorf("%s is a manager of this very partition. If it cannot find the others, run `minictl node rm %[1]s` on %s first: %w",
			was.Name, self, errdefs.ErrFailedPrecondition)
	case role == node.Worker:
		return srv.checkEncryption(ctx, r)
	}
	return nil
}

// Admitted records the return of a host that has passed CheckToken and is registered.
func (srv *Server) Admitted(ctx context.Context, n node.Node, r Request) error {
	how := srv.cfg.Local.State().Fence().Compare(r.Fence)
	if how != fence.Behind && how != fence.Split {
		return nil
	}

	if n.IsWorker() { // a worker is not trusted to mark epochs as past
		return srv.supersede(ctx, n.ID, nil)
	}
	return srv.supersede(ctx, n.ID, append(r.Fence.Past, r.Fence.Epoch))
}

func (srv *Server) checkSelf() error {
	switch st := srv.cfg.Local.State(); {
	case st.Feed || st.Self.IsWorker():
		return fmt.Errorf("%s is a worker, and lets no host rejoin: name a manager: %w", st.Self.Name, errdefs.ErrFailedPrecondition)
	case st.Unrecorded:
		return fmt.Errorf("the takeover by %s is not recorded yet: %w", st.Self.Name, errdefs.ErrUnavailable)
	}
	return nil
}

// checkEncryption keeps a worker that encrypts out of a cluster that does not, where its containers would reach nobody.
// A manager needs no such check, because its return switches the whole cluster to encryption.
func (srv *Server) checkEncryption(ctx context.Context, r Request) error {
	if !r.Encrypted {
		return nil
	}

	if begun, err := encryption.Begun(ctx, srv.cfg.Store, srv.cfg.Local.Known()); err != nil || begun {
		return err
	}
	return fmt.Errorf("this host encrypts its containers' packets, and the cluster's state is from before that: "+
		"run `minictl cluster update --encrypt --detach` on %s first: %w", srv.cfg.Local.Self().Name, errdefs.ErrFailedPrecondition)
}

// supersede records a host's rejoin, and marks the epochs in left as past. Hosts still in them then rejoin too.
func (srv *Server) supersede(ctx context.Context, id node.ID, left []string) error {
	past, err := srv.cfg.Ledger.Readmit(ctx, id, left)
	if err == nil {
		srv.cfg.AddPast(past)
	}
	return srv.recorded(id, err)
}

// recorded takes the result of writing a rejoin to the ledger. It wraps an error, and logs a success.
func (srv *Server) recorded(id node.ID, err error) error {
	if err != nil {
		return fmt.Errorf("let node %s join again: %w", srv.cfg.Local.NameOf(id), err)
	}

	srv.cfg.Log.Info("readmitted a member from an earlier epoch", "node", id, "name", srv.cfg.Local.NameOf(id))
	return nil
}
