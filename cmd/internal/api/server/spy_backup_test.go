package server

import (
	"context"

	"github.com/minictl/minictl/cmd/internal/api"
)

func (s *spyBackend) BackupStatus(ctx context.Context) (api.BackupStatus, error) {
	s.record(ctx, "BackupStatus")
	return api.BackupStatus{}, nil
}

func (s *spyBackend) BackupConfigure(ctx context.Context, spec api.BackupSpec, _ api.Progress) error {
	s.record(ctx, "BackupConfigure", spec)
	return nil
}

func (s *spyBackend) BackupDisable(ctx context.Context) error {
	s.record(ctx, "BackupDisable")
	return nil
}

func (s *spyBackend) BackupList(ctx context.Context) ([]api.Backup, error) {
	s.record(ctx, "BackupList")
	return nil, nil
}

func (s *spyBackend) BackupCreate(ctx context.Context, _ api.Progress) error {
	s.record(ctx, "BackupCreate")
	return nil
}

func (s *spyBackend) BackupContents(ctx context.Context) (api.BackupContents, error) {
	s.record(ctx, "BackupContents")
	return api.BackupContents{}, nil
}

func (s *spyBackend) BackupCheck(ctx context.Context, req api.BackupCheckRequest, _ api.Progress) error {
	s.record(ctx, "BackupCheck", req)
	return nil
}

func (s *spyBackend) BackupRestorePlan(ctx context.Context, req api.BackupRestoreRequest) (api.BackupRestorePlan, error) {
	s.record(ctx, "BackupRestorePlan", req)
	return api.BackupRestorePlan{}, nil
}

func (s *spyBackend) BackupRestore(ctx context.Context, req api.BackupRestoreRequest, _ api.Progress) error {
	s.record(ctx, "BackupRestore", req)
	return nil
}

func (s *spyBackend) BackupRemove(ctx context.Context, req api.BackupRemoveRequest, _ api.Progress) error {
	s.record(ctx, "BackupRemove", req)
	return nil
}
