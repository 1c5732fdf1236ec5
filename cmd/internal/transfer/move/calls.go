package move

import (
	"cmp"
	"context"
	"errors"
	"io"

	"github.com/containerd/errdefs"
	"github.com/containerd/errdefs/pkg/errhttp"

	"github.com/minictl/minictl/cluster"
	"github.com/minictl/minictl/cluster/network/rpc"
	"github.com/minictl/minictl/cmd/internal/api/apierror"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/cmd/internal/transfer"
	"github.com/minictl/minictl/runtime/volume"
)

const (
	// callPrefix begins the names of all rpc calls of a move.
	callPrefix = "volume-move/"
	// maxResponse bounds a response, or one message of a stream, in bytes.
	maxResponse = 1 << 20
)

// The calls from the coordinator, which is the manager that took the user's command.
var (
	// callInstances asks any host which of the named volumes it has.
	callInstances = newCall[moveRequest, instancesResponse]("copies", rpc.Managers)
	// streamMove tells the source to move the volumes. The stream carries one message on each line.
	streamMove = rpc.Stream[moveRequest]{Name: callPrefix + "move", Callers: rpc.Managers}
	// streamAllow tells the target to accept the volumes from a worker, for as long as the stream is open.
	streamAllow = rpc.Stream[moveRequest]{Name: callPrefix + "allow", Callers: rpc.Managers}
)

// The calls from the source and the target. Either may be a worker, so these calls are open to all members, and each handler checks
// that the caller has that role in the move.
var (
	// callCheck asks the coordinator to plan the move.
	callCheck = newCall[checkRequest, checkResponse]("check", rpc.Members)
	// streamExpect tells the target to be ready for the volumes, for as long as the stream is open.
	streamExpect = rpc.Stream[expectRequest]{Name: callPrefix + "expect", Callers: rpc.Members}
	// callFetch tells the target to read and apply one pass: the changes of a volume since the previous pass.
	callFetch = newCall[stepRequest, struct{}]("fetch", rpc.Members)
	// streamRead is how the target reads that pass from the source.
	streamRead = rpc.Stream[stepRequest]{Name: callPrefix + "read", Callers: rpc.Members, Bulk: true}
	// callCommit tells the target to take the volumes over.
	callCommit = newCall[stepRequest, commitResponse]("commit", rpc.Members)
	// callOutcome asks the target whether it has committed. After answering no, the target never commits.
	callOutcome = newCall[stepRequest, outcomeResponse]("outcome", rpc.Members)
)

// newCall declares an idempotent call.
func newCall[Req, Resp any](name string, callers rpc.Callers) rpc.Call[Req, Resp] {
	return rpc.Call[Req, Resp]{Name: callPrefix + name, Callers: callers, Idempotent: true, MaxResponse: maxResponse}
}

type moveRequest struct {
	MoveID string   `json:"move,omitempty"`
	Names  []string `json:"names"`
	PeerID string   `json:"node,omitempty"` // the target in a request to the source, and the source in a request to the target
}

type expectRequest struct {
	MoveID   string          `json:"move"`
	SourceID string          `json:"node"`
	Volumes  []volume.Volume `json:"records"`
	Size     int64           `json:"size"` // of all volumes, in bytes
}

type stepRequest struct {
	MoveID string `json:"move"`
	Volume string `json:"volume,omitempty"` // set for a pass
}

type checkRequest struct {
	MoveID string       `json:"move"`
	Users  []volumeUser `json:"users"`
}

type checkResponse struct {
	Plan   plan    `json:"plan"`
	Result message `json:"refusal"` // if it carries an error, Plan is not valid
}

type instancesResponse struct {
	Instances []volume.Instance `json:"copies"`
}

type commitResponse struct {
	LostReflinks transfer.LostReflinks `json:"lostReflinks,omitempty"`
}

type outcomeResponse struct {
	Committed bool `json:"taken"`
}

// message is the move's result if Done is set, a volume's progress if Volume is set, and otherwise a line of text for the user.
type message struct {
	transfer.Progress
	Done   bool `json:"done,omitempty"`
	Status int  `json:"status,omitempty"` // the class of the error in Text, as an HTTP status; 0 for success
}

// resultMessage encodes a result, which message.err decodes.
func resultMessage(err error) message {
	msg := message{Done: true}
	if err != nil {
		msg.Text = err.Error()
		msg.Status = errhttp.ToHTTP(err)
	}
	return msg
}

func (m message) err() error {
	if m.Status == 0 {
		return nil
	}
	return apierror.New(errhttp.ToNative(m.Status), "%s", m.Text)
}

var errUnknownMove = apierror.Conflict("the move was given up")

// Handlers returns the handlers of the calls that other hosts make to this one.
func (m *Mover) Handlers() rpc.Handlers {
	return rpc.Handlers{
		callInstances.Handle(m.serveInstances),
		callCheck.Handle(m.serveCheck),
		streamMove.Handle(m.serveMove),
		streamRead.Handle(m.serveRead),
		transfer.PrepareHandler(m.cfg.Volumes, m.cfg.Fetch),
		streamAllow.Handle(m.serveAllow),
		streamExpect.Handle(m.serveExpect),
		callFetch.Handle(m.serveFetch),
		callCommit.Handle(m.serveCommit),
		callOutcome.Handle(m.serveOutcome),
	}
}

// callerID returns the ID of the host whose call a handler is serving, which may be this host.
func (m *Mover) callerID(ctx context.Context) string {
	return cmp.Or(string(rpc.Peer(ctx)), m.selfID())
}

// Send implements rpc.Sender. It words the transport's errors for the user.
func (m *Mover) Send(ctx context.Context, to cluster.NodeID, req rpc.Request) (io.ReadCloser, error) {
	resp, err := m.cfg.Peers.Send(ctx, to, req)
	if errdefs.IsUnavailable(err) || errors.Is(err, context.DeadlineExceeded) {
		m.cfg.Log.Debug("a request about volumes failed", "node", to, "err", err)
		return nil, apierror.Unavailable("lost contact with %s", m.nodeName(ctx, string(to)))
	}
	return resp, err
}

// inspectNode looks a host up by its name or ID. The result lists no volumes.
func (m *Mover) inspectNode(ctx context.Context, ref string) (object.Node, error) {
	found, err := m.cfg.Nodes.NodeInspect(ctx, ref)
	return object.Node{Node: found}, err
}

// nodeName returns a host's name for messages, or its ID if the host is unknown.
func (m *Mover) nodeName(ctx context.Context, nodeID string) string {
	if node, err := m.inspectNode(ctx, nodeID); err == nil {
		return node.Name()
	}
	return nodeID
}
