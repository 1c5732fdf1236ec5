package agent

import (
	"context"
	"slices"
	"time"

	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/services/logarchive"
	"github.com/minictl/minictl/cmd/internal/services/object"
)

// pruneLogsEvery is how often archived logs are checked for their age, and for the removal of their stack.
const pruneLogsEvery = time.Minute

// LogArchive keeps the logs of compose services' containers after those are removed.
type LogArchive interface {
	ArchivedLogs() []logarchive.Segment
	PruneArchivedLogs(removedStacks []string) error
}

// pruneLogs keeps the archive within its limits until ctx ends. As with compose down, a stack's logs go with the stack.
func (a *Agent) pruneLogs(ctx context.Context) {
	if a.cfg.LogArchive == nil {
		return
	}
	for {
		select {
		case <-a.logsChanged:
		case <-time.After(pruneLogsEvery):
		case <-ctx.Done():
			return
		}

		var stacks []string
		for _, segment := range a.cfg.LogArchive.ArchivedLogs() {
			stacks = append(stacks, segment.Stack)
		}
		if err := a.cfg.LogArchive.PruneArchivedLogs(a.removedStacks(ctx, stacks)); err != nil {
			a.log.Error("remove archived logs", "err", err)
		}
		a.pruneExits(ctx)
	}
}

// removedStacks returns those of some stacks that no longer exist.
func (a *Agent) removedStacks(ctx context.Context, stacks []string) []string {
	// The local copy spares the leader a request a minute, but it starts empty after a rejoin.
	removed := a.withoutServices(ctx, stacks, store.ReadLocal)
	return a.withoutServices(ctx, removed, store.ReadFromLeader)
}

// withoutServices returns those of some stacks that are known to have no service.
func (a *Agent) withoutServices(ctx context.Context, stacks []string, fresh bool) []string {
	if len(stacks) == 0 {
		return nil
	}
	services, err := object.Services(ctx, a.cfg.Store, fresh)
	if err != nil {
		return nil
	}
	return slices.DeleteFunc(stacks, func(stack string) bool {
		return slices.ContainsFunc(services, func(s *object.Service) bool { return s.Spec.Labels[api.LabelStack] == stack })
	})
}
