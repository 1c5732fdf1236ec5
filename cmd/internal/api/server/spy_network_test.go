package server

import (
	"context"

	"github.com/moby/moby/api/types/network"

	"github.com/minictl/minictl/cmd/internal/api"
)

func (s *spyBackend) NetworkList(ctx context.Context, f api.Filters) ([]network.Summary, error) {
	s.record(ctx, "NetworkList", f)
	return nil, nil
}

func (s *spyBackend) NetworkInspect(ctx context.Context, ref, scope string, verbose bool) (api.NetworkInspect, error) {
	s.record(ctx, "NetworkInspect", ref, scope, verbose)
	return api.NetworkInspect{}, nil
}

func (s *spyBackend) NetworkCreate(ctx context.Context, req network.CreateRequest) (network.CreateResponse, error) {
	s.record(ctx, "NetworkCreate", req)
	return network.CreateResponse{}, nil
}

func (s *spyBackend) NetworkUpdate(ctx context.Context, ref string, req api.NetworkUpdateRequest) (api.NetworkUpdateResponse, error) {
	s.record(ctx, "NetworkUpdate", ref, req)
	return api.NetworkUpdateResponse{}, nil
}

func (s *spyBackend) NetworkRemove(ctx context.Context, ref string) error {
	s.record(ctx, "NetworkRemove", ref)
	return nil
}

func (s *spyBackend) NetworkConnect(ctx context.Context, ref string, req network.ConnectRequest) error {
	s.record(ctx, "NetworkConnect", ref, req)
	return nil
}

func (s *spyBackend) NetworkDisconnect(ctx context.Context, ref string, req network.DisconnectRequest) error {
	s.record(ctx, "NetworkDisconnect", ref, req)
	return nil
}

func (s *spyBackend) NetworkPrune(ctx context.Context, f api.Filters) (network.PruneReport, error) {
	s.record(ctx, "NetworkPrune", f)
	return network.PruneReport{}, nil
}
