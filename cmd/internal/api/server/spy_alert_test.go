package server

import (
	"context"
	"time"

	"github.com/minictl/minictl/cmd/internal/api"
)

func (s *spyBackend) AlertList(ctx context.Context) ([]api.Alert, error) {
	s.record(ctx, "AlertList")
	return nil, nil
}

func (s *spyBackend) AlertAdd(ctx context.Context, spec api.AlertSpec) (api.Alert, error) {
	s.record(ctx, "AlertAdd", spec)
	return api.Alert{}, nil
}

func (s *spyBackend) AlertRemove(ctx context.Context, name string) error {
	s.record(ctx, "AlertRemove", name)
	return nil
}

func (s *spyBackend) AlertTest(ctx context.Context, name string) error {
	s.record(ctx, "AlertTest", name)
	return nil
}

func (s *spyBackend) AlertSilence(ctx context.Context, stack string, d time.Duration) error {
	s.record(ctx, "AlertSilence", stack, d)
	return nil
}

func (s *spyBackend) ProblemHistory(ctx context.Context) []api.ProblemRecord {
	s.record(ctx, "ProblemHistory")
	return nil
}

func (s *spyBackend) ClusterStats(ctx context.Context, req api.StatsRequest) (api.Stats, error) {
	s.record(ctx, "ClusterStats", req)
	return api.Stats{}, nil
}

func (s *spyBackend) ClusterExits(ctx context.Context, req api.ExitsRequest) api.ExitHistory {
	s.record(ctx, "ClusterExits", req)
	return api.ExitHistory{}
}
