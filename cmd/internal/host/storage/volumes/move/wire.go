package move

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"io"

	"github.com/containerd/errdefs"
	"github.com/containerd/errdefs/pkg/errhttp"

	"github.com/minictl/minictl/cluster"
	"github.com/minictl/minictl/cmd/internal/api/apierror"
	"github.com/minictl/minictl/runtime/volume"
)

// Stream is the name of the stream that carries all requests between hosts.
const Stream = "volume-move"

// maxAnswer bounds an answer or a line, in bytes.
const maxAnswer = 1 << 20

type op string

const (
	opCopies op = "copies" // to any host: which of Names it has
	opCheck  op = "check"  // to the manager that took the command: plan the move, given its Users

	// To the source.
	opMove op = "move" // move Names to Node, and stream lines
	opRead op = "read" // stream a pass of Volume

	// To the target.
	opAllow   op = "allow"   // accept Names from Node, a worker, while the stream is open
	opExpect  op = "expect"  // be ready for Records from Node while the stream is open
	opFetch   op = "fetch"   // read and apply a pass of Volume
	opCommit  op = "commit"  // take the volumes
	opOutcome op = "outcome" // tell whether they were taken; if not, never take them
)

type request struct {
	Op      op              `json:"op"`
	Move    string          `json:"move,omitempty"`
	Node    string          `json:"node,omitempty"`
	Names   []string        `json:"names,omitempty"`
	Volume  string          `json:"volume,omitempty"`
	Records []volume.Volume `json:"records,omitempty"`
	Size    int64           `json:"size,omitempty"` // of Records, in bytes
	Users   []user          `json:"users,omitempty"`
}

type answer struct {
	Copies  []volume.Copy `json:"copies,omitempty"`
	Taken   bool          `json:"taken,omitempty"`
	Plan    plan          `json:"plan,omitzero"`
	Refusal line          `json:"refusal,omitzero"` // instead of Plan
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

func errUnknownRequest(r request) error { return apierror.Unsupported("unknown request %q", r.Op) }

// Serve handles a member's request.
func (m *Mover) Serve(ctx context.Context, raw json.RawMessage) (io.ReadCloser, error) {
	var r request
	if err := json.Unmarshal(raw, &r); err != nil {
		return nil, apierror.Invalid("read a request to move volumes: %v", err)
	}

	caller := cmp.Or(string(m.cfg.Caller(ctx)), m.self())
	if err := m.authorize(caller, r); err != nil {
		return nil, err
	}

	switch r.Op {
	case opCheck:
		return reply(m.checkFor(ctx, r))
	case opAllow:
		return m.allow(ctx, r), nil
	case opCopies:
		return reply(answer{Copies: m.copies(r.Names)}, nil)
	case opMove:
		return produce(func(w io.Writer) error { return m.lead(ctx, caller, r, w) }), nil
	case opRead:
		return m.read(r)
	case opExpect:
		return m.expect(ctx, r)
	case opFetch:
		return reply(answer{}, m.fetch(ctx, r))
	case opCommit:
		return reply(answer{}, m.commit(r.Move))
	case opOutcome:
		taken, err := m.outcome(r.Move)
		return reply(answer{Taken: taken}, err)
	}
	return nil, errUnknownRequest(r)
}

func reply(a answer, err error) (io.ReadCloser, error) {
	if err != nil {
		return nil, err
	}
	b, err := json.Marshal(a)
	return io.NopCloser(bytes.NewReader(b)), err
}

// produce returns a stream of what fn writes.
func produce(fn func(io.Writer) error) io.ReadCloser {
	r, w := io.Pipe()
	go func() { w.CloseWithError(fn(w)) }()
	return r
}

func (m *Mover) open(ctx context.Context, node string, r request) (io.ReadCloser, error) {
	stream, err := m.cfg.Peers.Stream(ctx, cluster.NodeID(node), Stream, r)
	if errdefs.IsNotImplemented(err) {
		return nil, apierror.Unsupported("the minictl on %s cannot move volumes: upgrade it", m.nameOf(ctx, node))
	}
	if errdefs.IsUnavailable(err) || errors.Is(err, context.DeadlineExceeded) {
		m.cfg.Log.Debug("a request about volumes failed", "node", node, "err", err)
		return nil, apierror.Unavailable("lost contact with %s", m.nameOf(ctx, node))
	}
	return stream, err
}

func (m *Mover) nameOf(ctx context.Context, node string) string {
	if n, err := m.cfg.Nodes.NodeInspect(ctx, node); err == nil {
		return hostname(n)
	}
	return node
}

// call makes a request and waits for its answer, however long that takes.
func (m *Mover) call(ctx context.Context, node string, r request) (a answer, err error) {
	stream, err := m.open(ctx, node, r)
	if err != nil {
		return a, err
	}
	defer stream.Close()

	b, err := io.ReadAll(io.LimitReader(stream, maxAnswer))
	if err == nil {
		err = json.Unmarshal(b, &a)
	}
	return a, err
}

// ask is call for a request that is answered at once.
func (m *Mover) ask(ctx context.Context, node string, r request) (answer, error) {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	return m.call(ctx, node, r)
}
