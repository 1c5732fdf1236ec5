package server

import (
	"context"

	"github.com/moby/moby/api/types/system"

	"github.com/minictl/minictl/cmd/internal/api"
)

func (s *spyBackend) DataUsage(ctx context.Context) []api.DataUsage {
	s.record(ctx, "DataUsage")
	return nil
}

func (s *spyBackend) ReclaimSpace(ctx context.Context) api.ReclaimedSpace {
	s.record(ctx, "ReclaimSpace")
	return api.ReclaimedSpace{}
}

func (s *spyBackend) LogUsage(ctx context.Context) []api.LogUsage {
	s.record(ctx, "LogUsage")
	return nil
}

func (s *spyBackend) Info(ctx context.Context, _ []api.Finding) (system.Info, error) {
	s.record(ctx, "Info")
	return system.Info{}, nil
}

func (s *spyBackend) Version(ctx context.Context) (system.VersionResponse, error) {
	s.record(ctx, "Version")
	return system.VersionResponse{}, nil
}

func (s *spyBackend) Events(ctx context.Context, since, until string, f api.Filters) (api.EventStream, error) {
	s.record(ctx, "Events", since, until, f)
	return api.EventStream{}, nil
}

func (s *spyBackend) HostRisks(context.Context) []api.HostRisk { return nil }

func (s *spyBackend) Health(ctx context.Context) (string, []api.Finding) {
	s.record(ctx, "Health")
	return "", nil
}

func (s *spyBackend) Everywhere(ctx context.Context) []api.ClusterContainer {
	s.record(ctx, "Everywhere")
	return nil
}

func (s *spyBackend) StackUsage(ctx context.Context) []api.StackUsage {
	s.record(ctx, "StackUsage")
	return nil
}

func (s *spyBackend) Elsewhere(ctx context.Context, ref string) []string {
	s.record(ctx, "Elsewhere", ref)
	return nil
}

func (s *spyBackend) Examine(ctx context.Context, req api.DoctorRequest) (api.DoctorReport, error) {
	s.record(ctx, "Examine", req)
	return api.DoctorReport{}, nil
}

func (s *spyBackend) FirewalledPorts(ctx context.Context, check api.FirewallCheck) ([]api.FirewalledPort, error) {
	s.record(ctx, "FirewalledPorts", check)
	return nil, nil
}

func (s *spyBackend) Findings(ctx context.Context) []api.Finding {
	s.record(ctx, "Findings")
	return nil
}
