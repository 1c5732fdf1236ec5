package service

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"slices"

	"github.com/moby/moby/api/pkg/stdcopy"
	"github.com/moby/moby/api/types/swarm"
	"github.com/moby/moby/client"
)

// lastLines is how many log lines of a failed replica are shown.
const lastLines = "20"

// watch runs a command that waits for a service to converge. If a replica fails meanwhile, it prints the host, the
// reason and the last log lines, which docker's command omits.
func (s *dockerCLI) watch(ctx context.Context, service string, run func() error) error {
	cl := s.Client()
	before := failures(ctx, cl, service)
	err := run()

	fresh := slices.DeleteFunc(failures(ctx, cl, service), func(t swarm.Task) bool {
		return slices.ContainsFunc(before, func(old swarm.Task) bool { return old.ID == t.ID })
	})
	if len(fresh) > 0 {
		last := slices.MaxFunc(fresh, func(a, b swarm.Task) int { return a.Status.Timestamp.Compare(b.Status.Timestamp) })
		s.reportFailure(ctx, cl, service, last)
	}
	return err
}

// failures returns the service's failed tasks. It ignores errors, which the command itself reports.
func failures(ctx context.Context, cl client.APIClient, service string) []swarm.Task {
	res, err := cl.TaskList(ctx, client.TaskListOptions{Filters: make(client.Filters).Add("service", service)})
	if err != nil {
		return nil
	}
	return slices.DeleteFunc(res.Items, func(t swarm.Task) bool {
		return t.Status.State != swarm.TaskStateFailed && t.Status.State != swarm.TaskStateRejected
	})
}

func (s *dockerCLI) reportFailure(ctx context.Context, cl client.APIClient, service string, t swarm.Task) {
	host := t.NodeID
	if res, err := cl.NodeInspect(ctx, t.NodeID, client.NodeInspectOptions{}); err == nil {
		host = res.Node.Description.Hostname
	}
	fmt.Fprintf(s.c.Err, "A replica of %s failed on %s: %s\n", service, host, cmp.Or(t.Status.Err, t.Status.Message))

	lines, err := cl.TaskLogs(ctx, t.ID, client.TaskLogsOptions{ShowStdout: true, ShowStderr: true, Tail: lastLines})
	if err != nil {
		return // the task may never have started
	}
	defer lines.Close()
	if t.Spec.ContainerSpec != nil && t.Spec.ContainerSpec.TTY {
		_, _ = io.Copy(s.c.Err, lines)
		return
	}
	_, _ = stdcopy.StdCopy(s.c.Err, s.c.Err, lines)
}
