package logs

import (
	"context"
	"encoding/json"
	"fmt"
	"io"

	"github.com/containerd/errdefs"

	"github.com/minictl/minictl/cluster"
	"github.com/minictl/minictl/cmd/internal/api"
)

// Stream is the name of the cluster stream for task logs.
const Stream = "task-logs"

type request struct {
	Container string          `json:"container"` // ID
	Options   api.LogsOptions `json:"options"`
}

// Host reads the logs of local task containers. Other containers are reported as not found.
type Host interface {
	TaskLogs(ctx context.Context, id string, o api.LogsOptions, w io.Writer) error
}

// Serve returns the handler of Stream.
func Serve(h Host) cluster.StreamFunc {
	return func(ctx context.Context, b json.RawMessage) (io.ReadCloser, error) {
		var q request
		if err := json.Unmarshal(b, &q); err != nil {
			return nil, fmt.Errorf("read logs: %w: %w", err, errdefs.ErrInvalidArgument)
		}

		ctx, cancel := context.WithCancel(ctx)
		r, w := io.Pipe()
		go func() { w.CloseWithError(h.TaskLogs(ctx, q.Container, q.Options, w)) }()
		return output{r, cancel}, nil
	}
}

// output cancels the log reader when it is closed.
type output struct {
	*io.PipeReader
	cancel func()
}

// Close implements io.Closer.
func (o output) Close() error {
	o.cancel()
	return o.PipeReader.Close()
}
