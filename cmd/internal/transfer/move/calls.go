package move

import (
	"cmp"
	"context"
	"errors"
	"io"

	"github.com/minictl/minictl/cluster/network/rpc"

	"github.com/containerd/errdefs"
	"github.com/containerd/errdefs/pkg/errhttp"

	"github.com/minictl/minictl/cluster"
	"github.com/minictl/minictl/cmd/internal/api/apierror"
	"github.com/minictl/minictl/runtime/volume"
)

// maxAnswer bounds an answer or a line, in bytes.
const maxAnswer = 1 << 20

// prefix begins the names of the calls.
const prefix = "volume-move/"

// Handlers that are open to all members check that the caller has that part in the move.
var (
	// To any host: which of the volumes it has.
	callCopies = rpc.Call[assignment, found]{Name: prefix + "copies", Callers: rpc.Managers, Idempotent: true, MaxResponse: maxAnswer}
	// To the manager that took the command: plan the move.
	callCheck = rpc.Call[usage, verdict]{Name: prefix + "check", Callers: rpc.Members, Idempotent: true, MaxResponse: maxAnswer}

	// To the source: move the volumes, and stream lines; stream a pass.
	streamMove = rpc.Stream[assignment]{Name: prefix + "move", Callers: rpc.Managers}
	streamRead = rpc.Stream[step]{Name: prefix + "read", Callers: rpc.Members, Bulk: true}

	// To the target: get what a replica needs.
	callReady = rpc.Call[needs, readiness]{Name: prefix + "ready", Callers: rpc.Managers, Idempotent: true, MaxResponse: maxAnswer}
	// To the target, for as long as the stream is open: accept the volumes from a worker; be ready for them.
	streamAllow  = rpc.Stream[assignment]{Name: prefix + "allow", Callers: rpc.Managers}
	streamExpect = rpc.Stream[shipment]{Name: prefix + "expect", Callers: rpc.Members}
	// To the target: read and apply a pass; take the volumes; tell whether they were taken, and if not, never take them.
	callFetch   = rpc.Call[step, struct{}]{Name: prefix + "fetch", Callers: rpc.Members, Idempotent: true, MaxResponse: maxAnswer}
	callCommit  = rpc.Call[step, struct{}]{Name: prefix + "commit", Callers: rpc.Members, Idempotent: true, MaxResponse: maxAnswer}
	callOutcome = rpc.Call[step, decision]{Name: prefix + "outcome", Callers: rpc.Members, Idempotent: true, MaxResponse: maxAnswer}
)

type assignment struct {
	Move  string   `json:"move,omitempty"`
	Names []string `json:"names"`
	Node  string   `json:"node,omitempty"` // the move's other host
}

type shipment struct {
	Move    string          `json:"move"`
	Node    string          `json:"node"` // the source
	Records []volume.Volume `json:"records"`
	Size    int64           `json:"size"` // in bytes
}

type step struct {
	Move   string `json:"move"`
	Volume string `json:"volume,omitempty"` // of a pass
}

type usage struct {
	Move  string `json:"move"`
	Users []user `json:"users"`
}

type found struct {
	Copies []volume.Instance `json:"copies"`
}

type verdict struct {
	Plan    plan `json:"plan"`
	Refusal line `json:"refusal"` // instead of Plan
}

type decision struct {
	Taken bool `json:"taken"`
}

// line is a message for the user, a volume's progress, or the move's result.
type line struct {
	Text    string `json:"text,omitempty"`
	Volume  string `json:"volume,omitempty"`
	Current int64  `json:"current,omitempty"`
	Total   int64  `json:"total,omitempty"`
	Done    bool   `json:"done,omitempty"`
	Status  int    `json:"status,omitempty"` // an error's class, as in HTTP
}

func result(err error) line {
	if err == nil {
		return line{Done: true}
	}
	return line{Done: true, Text: err.Error(), Status: errhttp.ToHTTP(err)}
}

func (l line) err() error {
	if l.Status == 0 {
		return nil
	}
	return apierror.New(errhttp.ToNative(l.Status), "%s", l.Text)
}

var errUnknownMove = apierror.Conflict("the move was given up")

// Handlers returns what members can ask.
func (m *Mover) Handlers() rpc.Handlers {
	all := rpc.Handlers{
		callCopies.Handle(m.copies), callCheck.Handle(m.checkFor), streamMove.Handle(m.lead), streamRead.Handle(m.read),
		callReady.Handle(m.getReady), streamAllow.Handle(m.allow), streamExpect.Handle(m.expect),
		callFetch.Handle(m.fetch), callCommit.Handle(m.commit), callOutcome.Handle(m.serveOutcome),
	}
	return append(all, serveLegacy(all))
}

// caller returns the ID of the host that a handler serves.
func (m *Mover) caller(ctx context.Context) string { return cmp.Or(string(rpc.Peer(ctx)), m.self()) }

// Send implements rpc.Sender, with errors for the user.
func (m *Mover) Send(ctx context.Context, to cluster.NodeID, r rpc.Request) (io.ReadCloser, error) {
	answer, err := m.cfg.Peers.Send(ctx, to, r)
	if errdefs.IsNotImplemented(err) {
		answer, err = m.cfg.Peers.Send(ctx, to, toLegacy(r))
	}

	switch {
	case errdefs.IsNotImplemented(err):
		return nil, apierror.Unsupported("the minictl on %s cannot move volumes: upgrade it", m.nameOf(ctx, string(to)))
	case errdefs.IsUnavailable(err) || errors.Is(err, context.DeadlineExceeded):
		m.cfg.Log.Debug("a request about volumes failed", "node", to, "err", err)
		return nil, apierror.Unavailable("lost contact with %s", m.nameOf(ctx, string(to)))
	}
	return answer, err
}

// ask makes a call that is answered at once.
func ask[Req, Resp any](ctx context.Context, m *Mover, call rpc.Call[Req, Resp], node string, req Req) (Resp, error) {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()

	return call.Do(ctx, m, cluster.NodeID(node), req)
}

func (m *Mover) nameOf(ctx context.Context, node string) string {
	if n, err := m.cfg.Nodes.NodeInspect(ctx, node); err == nil {
		return hostname(n)
	}
	return node
}
