package snapshot

import (
	"context"
	"encoding/json"
	"io"
	"sync"
	"time"

	"github.com/minictl/minictl/cluster/network/rpc"
	"github.com/minictl/minictl/cmd/internal/api/apierror"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/runtime/volume"
	"github.com/minictl/minictl/runtime/wait"
)

const (
	prefix = "volume-copy/"

	// maxAnswer bounds an answer or a line, in bytes.
	maxAnswer = 4 << 20
	// callTimeout bounds a request that copies no data.
	callTimeout = 15 * time.Second
)

// From the conductor. The streams, except the archive, carry lines.
var (
	callHas       = rpc.Call[string, object.Storage]{Name: prefix + "has", Callers: rpc.Managers, Idempotent: true, MaxResponse: maxAnswer}
	callRemove    = rpc.Call[removal, struct{}]{Name: prefix + "remove", Callers: rpc.Managers, Idempotent: true, MaxResponse: maxAnswer}
	callSupersede = rpc.Call[successor, struct{}]{Name: prefix + "supersede", Callers: rpc.Managers, Idempotent: true, MaxResponse: maxAnswer}
	callUsers     = rpc.Call[[]string, struct{}]{Name: prefix + "users", Callers: rpc.Managers, Idempotent: true, MaxResponse: maxAnswer}
	callSwap      = rpc.Call[step, struct{}]{Name: prefix + "swap", Callers: rpc.Managers, MaxResponse: maxAnswer}

	streamOffer   = rpc.Stream[offerOrder]{Name: prefix + "offer", Callers: rpc.Managers}
	streamKeep    = rpc.Stream[keepOrder]{Name: prefix + "keep", Callers: rpc.Managers}
	streamLend    = rpc.Stream[lendOrder]{Name: prefix + "lend", Callers: rpc.Managers}
	streamRestore = rpc.Stream[restoreOrder]{Name: prefix + "restore", Callers: rpc.Managers}
	streamArchive = rpc.Stream[step]{Name: prefix + "archive", Callers: rpc.Managers, Bulk: true}
)

// Between two hosts. Each is served only to the host that an order names.
var (
	streamIndex = rpc.Stream[step]{Name: prefix + "index", Callers: rpc.Members, Bulk: true}
	streamPass  = rpc.Stream[step]{Name: prefix + "pass", Callers: rpc.Members, Bulk: true}
	callCapture = rpc.Call[step, instant]{Name: prefix + "capture", Callers: rpc.Members, MaxResponse: maxAnswer}
	streamFetch = rpc.Stream[step]{Name: prefix + "fetch", Callers: rpc.Members, Bulk: true}
)

// Handlers returns what members can ask.
func (h *Host) Handlers() rpc.Handlers {
	return rpc.Handlers{
		callHas.Handle(h.has), callRemove.Handle(h.remove), callSupersede.Handle(h.supersede), callUsers.Handle(h.checkUsers),
		callSwap.Handle(h.swap),
		streamOffer.Handle(h.offer), streamKeep.Handle(h.keep), streamLend.Handle(h.lend), streamRestore.Handle(h.restore),
		streamArchive.Handle(h.archive),
		streamIndex.Handle(h.index), streamPass.Handle(h.pass), callCapture.Handle(h.capture), streamFetch.Handle(h.fetch),
	}
}

// order begins a host's part in a copy or a restore.
type order struct {
	ID   string `json:"id"`
	Peer string `json:"peer"` // the node that it exchanges data with
}

type offerOrder struct {
	order
	Names    []string      `json:"names,omitempty"`
	Restore  string        `json:"restore,omitempty"` // instead: the volumes that this restore replaces
	MaxPause time.Duration `json:"maxPause"`
}

type keepOrder struct {
	order
	Source   string          `json:"source"` // the peer's name
	Volumes  []volume.Volume `json:"volumes"`
	Size     int64           `json:"size"`
	Keep     int             `json:"keep"`
	Number   int             `json:"number"` // at least
	Replaced bool            `json:"replaced,omitempty"`
	Verify   bool            `json:"verify,omitempty"` // read the last copy again, even if that was done lately
}

type lendOrder struct {
	order
	Copy string `json:"copy"`
}

type restoreOrder struct {
	order
	Volumes []volume.Volume `json:"volumes"` // with their new identities
	Size    int64           `json:"size"`
	Grace   time.Duration   `json:"grace"` // of their replicas
}

type step struct {
	ID     string `json:"id"` // of an order; for an archive, of a copy
	Volume string `json:"volume,omitempty"`
}

type removal struct {
	Copies []string `json:"copies"`
}

type successor struct {
	Volume volume.Instance `json:"volume"` // the superseded one
	Host   string          `json:"host"`
}

// instant is when a capture began, and for how long the writers were frozen.
type instant struct {
	Time  time.Time     `json:"time"`
	Pause time.Duration `json:"pause"`
}

// line is a volume's progress, the result, or only a sign of life.
type line struct {
	Volume  string `json:"volume,omitempty"`
	Text    string `json:"text,omitempty"`
	Current int64  `json:"current,omitempty"`
	Total   int64  `json:"total,omitempty"`

	Done    bool            `json:"done,omitempty"`
	Volumes []volume.Volume `json:"volumes,omitempty"`
	Size    int64           `json:"size,omitempty"`
	Sent    int64           `json:"sent,omitempty"` // bytes
	instant
}

// A host shows that its disk takes writes. If it has not for stallLimit, the copy or restore is given up.
const (
	pulseInterval = 10 * time.Second
	stallLimit    = 2 * time.Minute
)

// lines serves a stream of what fn shows, and then of its result. With stay, the stream remains until the conductor closes it.
// end is called after that.
func (h *Host) lines(ctx context.Context, stay bool, end func(), fn func(ctx context.Context, show func(line)) (line, error)) io.ReadCloser {
	return rpc.Produce(ctx, func(ctx context.Context, w io.Writer) error {
		defer end()
		ctx, cancel := context.WithCancel(ctx)
		defer cancel()

		show := func(l line) { _ = json.NewEncoder(w).Encode(l) } // one write; if the conductor has gone, ctx ends
		go func() {
			for wait.Sleep(ctx, pulseInterval) {
				_ = h.probe() // an error is an answer too
				show(line{})
			}
		}()

		result, err := fn(ctx, show)
		if err != nil {
			return err
		}

		result.Done = true
		if show(result); stay {
			<-ctx.Done()
		}
		return nil
	})
}

// progressInterval is the time between two lines of a transfer.
const progressInterval = 200 * time.Millisecond

// meter shows how much of a stream has been read.
type meter struct {
	io.ReadCloser
	line
	show  func(line)
	shown time.Time
}

// Read implements io.Reader.
func (m *meter) Read(b []byte) (int, error) {
	n, err := m.ReadCloser.Read(b)
	if m.Current += int64(n); time.Since(m.shown) >= progressInterval {
		m.shown = time.Now()
		m.show(m.line)
	}
	return n, err
}

var errUnknownOrder = apierror.Conflict("it was given up")

// orders holds a host's orders of one kind while they last.
type orders[T any] struct{ byID sync.Map }

type ordered[T any] struct {
	peer string
	part *T
}

func (o *orders[T]) put(r order, part *T) { o.byID.Store(r.ID, ordered[T]{r.Peer, part}) }

func (o *orders[T]) delete(r order) { o.byID.Delete(r.ID) }

func (o *orders[T]) each(fn func(*T)) {
	for _, found := range o.byID.Range {
		fn(found.(ordered[T]).part)
	}
}

// get returns the part that an order has begun. Unless peer is empty, the order must name it.
func (o *orders[T]) get(id, peer string) (*T, error) {
	found, _ := o.byID.Load(id)
	if it, ok := found.(ordered[T]); ok && (peer == "" || peer == it.peer) {
		return it.part, nil
	}
	return nil, errUnknownOrder
}
