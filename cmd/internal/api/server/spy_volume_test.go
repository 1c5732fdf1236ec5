package server

import (
	"context"
	"io"

	"github.com/moby/moby/api/types/volume"

	"github.com/minictl/minictl/cmd/internal/api"
)

func (s *spyBackend) VolumeList(ctx context.Context, f api.Filters) ([]volume.Volume, error) {
	s.record(ctx, "VolumeList", f)
	return nil, nil
}

func (s *spyBackend) VolumeInspect(ctx context.Context, name string) (volume.Volume, error) {
	s.record(ctx, "VolumeInspect", name)
	return volume.Volume{}, nil
}

func (s *spyBackend) VolumeCreate(ctx context.Context, req volume.CreateRequest) (volume.Volume, error) {
	s.record(ctx, "VolumeCreate", req)
	return volume.Volume{}, nil
}

func (s *spyBackend) VolumeRemove(ctx context.Context, name string, force bool) error {
	s.record(ctx, "VolumeRemove", name, force)
	return nil
}

func (s *spyBackend) VolumePrune(ctx context.Context, f api.Filters) (volume.PruneReport, error) {
	s.record(ctx, "VolumePrune", f)
	return volume.PruneReport{}, nil
}

func (s *spyBackend) VolumeUsage(ctx context.Context) ([]volume.Volume, error) {
	s.record(ctx, "VolumeUsage")
	return nil, nil
}

func (s *spyBackend) VolumeElsewhere(ctx context.Context, name string) []string {
	s.record(ctx, "VolumeElsewhere", name)
	return nil
}

func (s *spyBackend) VolumeProjectFiles(ctx context.Context, name string) (api.ProjectFiles, error) {
	s.record(ctx, "VolumeProjectFiles", name)
	return api.ProjectFiles{}, nil
}

func (s *spyBackend) VolumeExport(ctx context.Context, name string, force bool, _ func(string), _ io.Writer) error {
	s.record(ctx, "VolumeExport", name, force)
	return nil
}

func (s *spyBackend) VolumeImport(ctx context.Context, name string, labels map[string]string, _ io.Reader) error {
	s.record(ctx, "VolumeImport", name, labels)
	return nil
}

func (s *spyBackend) VolumeMove(ctx context.Context, req api.VolumeMoveRequest, _ api.Progress) error {
	s.record(ctx, "VolumeMove", req)
	return nil
}

func (s *spyBackend) RebalancePlan(ctx context.Context, req api.RebalanceRequest) (api.RebalancePlan, error) {
	s.record(ctx, "RebalancePlan", req)
	return api.RebalancePlan{}, nil
}

func (s *spyBackend) NodeVolumes(ctx context.Context, node string) ([]api.BoundVolumes, error) {
	s.record(ctx, "NodeVolumes", node)
	return nil, nil
}
