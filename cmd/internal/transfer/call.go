package transfer

import (
	"context"
	"time"

	"github.com/minictl/minictl/cluster"
	"github.com/minictl/minictl/cluster/network/rpc"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/untrusted"
	"github.com/minictl/minictl/runtime/wait"
)

const (
	// CallTimeout bounds a request that copies no data, to another host or to the cluster's store.
	CallTimeout = 15 * time.Second
	// ProgressInterval is the time between two progress messages about a volume.
	ProgressInterval = 200 * time.Millisecond
)

// Call makes a call that a host answers at once, and gives up after CallTimeout.
func Call[Req, Resp any](ctx context.Context, peers rpc.Sender, call rpc.Call[Req, Resp], nodeID string, req Req) (Resp, error) {
	ctx, cancel := context.WithTimeout(ctx, CallTimeout)
	defer cancel()

	return call.Do(ctx, peers, cluster.NodeID(nodeID), req)
}

// Progress is a message from a host that transfers a volume to the manager that runs the user's command.
type Progress struct {
	Volume  string `json:"volume,omitempty"`
	Text    string `json:"text,omitempty"`
	Current int64  `json:"current,omitempty"` // in bytes
	Total   int64  `json:"total,omitempty"`   // in bytes; 0 if unknown
}

// Show updates the volume's progress bar for the user. The texts are sanitized, because they come from another host.
func (p Progress) Show(out api.Progress) {
	out.Status(untrusted.Line(p.Text), untrusted.Word(p.Volume), p.Current, p.Total)
}

// Poll calls isDone at an interval until it returns true or an error, or until ctx ends.
func Poll(ctx context.Context, interval time.Duration, isDone func() (bool, error)) error {
	for {
		if done, err := isDone(); done || err != nil {
			return err
		}
		if !wait.Sleep(ctx, interval) {
			return ctx.Err()
		}
	}
}
