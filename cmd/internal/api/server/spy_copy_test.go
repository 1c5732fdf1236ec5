package server

import (
	"context"
	"io"

	"github.com/minictl/minictl/cmd/internal/api"
)

func (s *spyBackend) VolumeCopy(ctx context.Context, req api.VolumeCopyRequest, _ api.Progress) error {
	s.record(ctx, "VolumeCopy", req)
	return nil
}

func (s *spyBackend) VolumeSchedule(ctx context.Context, req api.CopySchedule) error {
	s.record(ctx, "VolumeSchedule", req)
	return nil
}

func (s *spyBackend) VolumeCopyStatus(ctx context.Context) ([]api.VolumeCopyStatus, error) {
	s.record(ctx, "VolumeCopyStatus")
	return nil, nil
}

func (s *spyBackend) VolumeCopyList(ctx context.Context, volume string) (api.VolumeCopyList, error) {
	s.record(ctx, "VolumeCopyList", volume)
	return api.VolumeCopyList{}, nil
}

func (s *spyBackend) VolumeCopyRemove(ctx context.Context, ref api.CopyRef) ([]api.VolumeCopy, error) {
	s.record(ctx, "VolumeCopyRemove", ref)
	return nil, nil
}

func (s *spyBackend) VolumeCopyExport(ctx context.Context, ref api.CopyRef, _ io.Writer) error {
	s.record(ctx, "VolumeCopyExport", ref)
	return nil
}

func (s *spyBackend) VolumeRestorePlan(ctx context.Context, req api.VolumeRestoreRequest) (api.VolumeRestorePlan, error) {
	s.record(ctx, "VolumeRestorePlan", req)
	return api.VolumeRestorePlan{}, nil
}

func (s *spyBackend) CopyHandoverPlan(ctx context.Context, req api.CopyHandoverRequest) ([]api.CopyHandover, error) {
	s.record(ctx, "CopyHandoverPlan", req)
	return nil, nil
}

func (s *spyBackend) CopyHandover(ctx context.Context, req api.CopyHandoverRequest, _ api.Progress) error {
	s.record(ctx, "CopyHandover", req)
	return nil
}

func (s *spyBackend) VolumeReflinks(ctx context.Context, req api.VolumeReflinksRequest, _ api.Progress) error {
	s.record(ctx, "VolumeReflinks", req)
	return nil
}

func (s *spyBackend) VolumeRestore(ctx context.Context, req api.VolumeRestoreRequest, _ api.Progress) error {
	s.record(ctx, "VolumeRestore", req)
	return nil
}
