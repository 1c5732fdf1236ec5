package readmit

import (
	"context"

	"github.com/minictl/minictl/cluster/data/node"
	"github.com/minictl/minictl/cluster/network/rpc"
)

// A recovery from a lost quorum starts a new epoch, a generation of the cluster's store, and so can split the cluster
// into partitions with different epochs. In a rejoin, a host gives up its own store for that of the manager that it
// calls.

// These calls are the dry run of a rejoin. They change nothing, and are refused if the rejoin would be.
var (
	CallPreview        = rpc.Call[Question, Preview]{Name: "rejoin-preview", Callers: rpc.Members, Idempotent: true}
	CallPreviewByToken = rpc.Call[Question, Preview]{Name: "return-preview", Callers: rpc.Anyone, Idempotent: true}
)

// Work is the workload of a partition, one part of a split cluster.
type Work struct {
	Tasks    []string `json:"tasks,omitempty"`    // IDs
	Services []string `json:"services,omitempty"` // names
	Networks []string `json:"networks,omitempty"` // IDs
}

// Question asks how a rejoin would affect the caller's Work.
type Question struct {
	Request
	Work Work `json:"work"`

	// Secret and Node are set only by a host that rejoins with a join token.
	Secret string  `json:"secret,omitempty"`
	Node   node.ID `json:"node,omitempty"`
}

// Preview answers a Question.
type Preview struct {
	Manager string `json:"manager"`          // the name of the responder
	Worker  bool   `json:"worker,omitempty"` // the role that the host would have
	Merges  bool   `json:"merges,omitempty"` // what was created in its partition would be carried over
	Lacking Work   `json:"lacking"`          // the part of the caller's Work that the responder's store lacks
}

// ServePreview handles CallPreview.
func (srv *Server) ServePreview(ctx context.Context, q Question) (Preview, error) {
	id := rpc.Peer(ctx)
	if err := srv.checkMember(ctx, id, q.Request); err != nil {
		return Preview{}, err
	}
	return srv.preview(ctx, srv.cfg.Local.IsWorker(id), q)
}

// ServePreviewByToken handles CallPreviewByToken.
func (srv *Server) ServePreviewByToken(ctx context.Context, q Question) (Preview, error) {
	role, err := srv.cfg.Authority.CheckToken(ctx, q.Secret)
	if err == nil {
		err = srv.CheckToken(ctx, q.Node, role, q.Request)
	}
	if err != nil {
		return Preview{}, err
	}
	return srv.preview(ctx, role == node.Worker, q)
}

func (srv *Server) preview(ctx context.Context, worker bool, q Question) (p Preview, err error) {
	// Only a manager brings objects along, since a worker is not trusted and has just a part of the store. A caller in
	// this host's own epoch has no separate partition to merge.
	p = Preview{Manager: srv.cfg.Local.Self().Name, Worker: worker, Merges: !worker && q.Fence.Epoch != srv.cfg.Local.State().Epoch}
	if srv.cfg.Lacking != nil {
		p.Lacking, err = srv.cfg.Lacking(ctx, srv.cfg.Store, q.Work)
	}
	return p, err
}
