package logs

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cluster"
	"github.com/minictl/minictl/cluster/network/rpc"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/untrusted"
	"github.com/minictl/minictl/cmd/internal/services/logarchive"
	"github.com/minictl/minictl/cmd/internal/services/object"
)

// listTimeout limits the wait for a host's list of archived logs, because the host may just have died.
const listTimeout = 5 * time.Second

// listArchive returns a host's archived logs of the named stack.
var listArchive = rpc.Call[string, []logarchive.Segment]{Name: "logs/archived", Callers: rpc.Managers, Idempotent: true}

// ServeArchive returns the handler that lets managers list this host's archived logs. Serve's handler reads them.
func ServeArchive(segments func() []logarchive.Segment) rpc.Handler {
	return listArchive.Handle(func(_ context.Context, stack string) ([]logarchive.Segment, error) {
		return slices.DeleteFunc(segments(), func(s logarchive.Segment) bool { return s.Stack != stack }), nil
	})
}

// archived returns the requested logs in the live hosts' archives. To a query, each is a task that has ended.
func (q *query) archived(ctx context.Context, view *object.View, stack api.Stack, o api.StackLogsOptions) []*object.Task {
	if len(stack.Releases) == 0 {
		return nil // only the services of minictl deploy are archived
	}
	ctx, cancel := context.WithTimeout(ctx, listTimeout)
	defer cancel()

	hosts := q.LiveHosts()
	byHost := make([][]*object.Task, len(hosts))
	var calls sync.WaitGroup
	for i, host := range hosts {
		calls.Go(func() {
			segments, err := listArchive.Do(ctx, q.Members, host.ID, o.Stack)
			if err != nil {
				q.miss(q.why(string(host.ID), untrusted.Error(err)))
			}

			for _, segment := range untrusted.First(segments, logarchive.MaxSegments) {
				task := taskOfSegment(string(host.ID), segment)
				if isRequested(task, o) && isRelevant(task, view, stack, o) && isCredible(task, host, view, stack) {
					byHost[i] = append(byHost[i], task)
				}
			}
		})
	}
	calls.Wait()
	return slices.Concat(byHost...)
}

func taskOfSegment(node string, segment logarchive.Segment) *object.Task {
	return &object.Task{
		ID:      node + "/" + segment.ID,
		Service: segment.ServiceID,
		Name:    segment.Service,
		Slot:    segment.Slot,
		Node:    node,
		Release: segment.Release,
		Labels:  map[string]string{api.LabelStack: segment.Stack},
		Status:  object.Status{State: swarm.TaskStateShutdown, Container: segment.ID, Time: segment.LastLine},
	}
}

// isRelevant reports whether an archived log is of a service that still exists, or of a removed one that the client asks
// for by its name or its release.
func isRelevant(archived *object.Task, view *object.View, stack api.Stack, o api.StackLogsOptions) bool {
	for _, task := range view.Tasks {
		if task.Service == archived.Service {
			return true
		}
	}
	return isInHistory(archived, stack) && (o.Release != nil || len(o.Services) > 0)
}

// isCredible reports whether a host's archived log may be shown. A worker must not add lines to services that it has
// never run, so the cluster's own records have to place the service on it.
func isCredible(archived *object.Task, host cluster.Member, view *object.View, stack api.Stack) bool {
	if !host.IsWorker() {
		return true
	}
	for _, task := range view.Tasks {
		if task.Node == archived.Node && task.Name == archived.Name {
			return true
		}
	}
	return stack.Rollout != nil && slices.ContainsFunc(stack.Rollout.Services, func(p api.ServiceProgress) bool {
		return p.Service == archived.Name && p.Failure != nil && p.Failure.Host == host.Name
	})
}
