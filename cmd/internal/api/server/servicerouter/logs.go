package servicerouter

import (
	"context"
	"errors"
	"io"
	"net/http"

	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/server/router"
	"github.com/minictl/minictl/cmd/internal/api/streaming"
)

// LogBackend collects the logs of tasks from the hosts that run them.
type LogBackend interface {
	// Write writes the logs of a service or of one task; the other ID is empty. raw omits the stream framing, for tasks
	// with a terminal.
	Write(ctx context.Context, service, task string, opts api.LogsOptions, raw bool, w io.Writer) error
	// WriteStack writes the logs of a stack's services as api.LogLines.
	WriteStack(ctx context.Context, opts api.StackLogsOptions, w io.Writer) error
}

func (rt *Router) serviceLogs(w http.ResponseWriter, r *router.Request) error {
	service, err := rt.Backend.ServiceInspect(r.Context(), r.Name, false)
	if err != nil {
		return err
	}
	return rt.sendTaskLogs(w, r, service.ID, "", service.Spec.TaskTemplate)
}

func (rt *Router) taskLogs(w http.ResponseWriter, r *router.Request) error {
	task, err := rt.Backend.TaskInspect(r.Context(), r.Name)
	if err != nil {
		return err
	}
	return rt.sendTaskLogs(w, r, "", task.ID, task.Spec)
}

// sendTaskLogs answers with tasks' logs, framed unless they have a terminal.
func (rt *Router) sendTaskLogs(w http.ResponseWriter, r *router.Request, service, task string, spec swarm.TaskSpec) error {
	if spec.ContainerSpec == nil {
		return errors.New("logs only supported on container tasks")
	}
	opts, err := r.LogsOptions()
	if err != nil {
		return err
	}
	tty := spec.ContainerSpec.TTY
	return r.SendLogs(w, opts, tty, func(out *streaming.Flusher) error {
		return rt.TaskLogs.Write(r.Context(), service, task, opts, tty, out)
	})
}

func (rt *Router) stackLogs(w http.ResponseWriter, r *router.Request, opts api.StackLogsOptions) error {
	return r.SendLogLines(w, func(out io.Writer) error { return rt.TaskLogs.WriteStack(r.Context(), opts, out) })
}
