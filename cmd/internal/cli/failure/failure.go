// Package failure tells the user why a replica has failed.
package failure

import (
	"context"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/moby/moby/api/pkg/stdcopy"
	"github.com/moby/moby/api/types/swarm"
	"github.com/moby/moby/client"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/cli/console"
)

const (
	lastLines = "20" // of a failed replica's log
	// Timeout bounds a report, whose logs may be on a host that has just died.
	Timeout = 3 * time.Second
)

// Client is what a report needs of the daemon.
type Client interface {
	NodeInspect(context.Context, string, client.NodeInspectOptions) (client.NodeInspectResult, error)
	TaskLogs(context.Context, string, client.TaskLogsOptions) (client.TaskLogsResult, error)
}

// Report prints a failed task's host, its reason and its last log lines.
func Report(ctx context.Context, cl Client, out io.Writer, service string, t swarm.Task) {
	// A failure is reported only once. A user who presses Ctrl-C because of it must still get to see its log.
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), Timeout)
	defer cancel()

	host := t.NodeID
	if r, err := cl.NodeInspect(ctx, t.NodeID, client.NodeInspectOptions{}); err == nil {
		host = r.Node.Description.Hostname
	}
	fmt.Fprintf(out, "A replica of %s failed on %s: %s\n", service, host, console.Printable(api.TaskFailure(t)))

	lines, err := cl.TaskLogs(ctx, t.ID, client.TaskLogsOptions{ShowStdout: true, ShowStderr: true, Tail: lastLines})
	if err != nil {
		return // the task may never have started
	}
	defer lines.Close()

	var log strings.Builder
	if t.Spec.ContainerSpec != nil && t.Spec.ContainerSpec.TTY {
		_, _ = io.Copy(&log, lines)
	} else {
		_, _ = stdcopy.StdCopy(&log, &log, lines)
	}
	fmt.Fprint(out, Log(log.String()))
}

// Log returns a replica's last words as whole lines of plain text.
func Log(text string) string {
	if text = console.Printable(text); text == "" || strings.HasSuffix(text, "\n") {
		return text
	}
	return text + "\n"
}
