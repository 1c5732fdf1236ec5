package server

import (
	"context"
	"io"

	"github.com/minictl/minictl/cmd/internal/api"
)

func (s *spyBackend) RouteList(ctx context.Context, f api.Filters) ([]api.RouteStatus, error) {
	s.record(ctx, "RouteList", f)
	return nil, nil
}

func (s *spyBackend) RouteNames(ctx context.Context) ([]string, error) {
	s.record(ctx, "RouteNames")
	return nil, nil
}

func (s *spyBackend) RouteLogs(ctx context.Context, o api.LogsOptions, _ io.Writer) error {
	s.record(ctx, "RouteLogs", o)
	return nil
}

func (s *spyBackend) EdgeSettings(ctx context.Context) (api.EdgeSettings, error) {
	s.record(ctx, "EdgeSettings")
	return api.EdgeSettings{}, nil
}

func (s *spyBackend) EdgeUpdate(ctx context.Context, settings api.EdgeSettings) error {
	s.record(ctx, "EdgeUpdate", settings)
	return nil
}

func (s *spyBackend) RouteMaintenance(ctx context.Context, request api.RouteMaintenance) error {
	s.record(ctx, "RouteMaintenance", request)
	return nil
}

func (s *spyBackend) Probe(ctx context.Context, request api.ProbeRequest) (api.ProbeResponse, error) {
	s.record(ctx, "Probe", request)
	return api.ProbeResponse{}, nil
}

func (s *spyBackend) DNSStatus(ctx context.Context) (api.DNSStatus, error) {
	s.record(ctx, "DNSStatus")
	return api.DNSStatus{}, nil
}

func (s *spyBackend) DNSUpdate(ctx context.Context, update api.DNSUpdate) error {
	s.record(ctx, "DNSUpdate", update)
	return nil
}

func (s *spyBackend) DNSWithdraw(ctx context.Context, node string) (api.DNSWithdrawal, error) {
	s.record(ctx, "DNSWithdraw", node)
	return api.DNSWithdrawal{}, nil
}

func (s *spyBackend) DNSEndWithdrawal(ctx context.Context, node string) error {
	s.record(ctx, "DNSEndWithdrawal", node)
	return nil
}

func (s *spyBackend) EdgeRoot(ctx context.Context) ([]byte, error) {
	s.record(ctx, "EdgeRoot")
	return nil, nil
}
