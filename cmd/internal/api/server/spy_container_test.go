package server

import (
	"context"
	"io"
	"net"

	"github.com/moby/moby/api/types/container"

	"github.com/minictl/minictl/cmd/internal/api"
)

func (s *spyBackend) ContainerCreate(
	ctx context.Context, name string, o api.CreateOptions, req container.CreateRequest,
) (container.CreateResponse, error) {
	s.record(ctx, "ContainerCreate", name, o, req)
	return container.CreateResponse{}, nil
}

func (s *spyBackend) ContainerList(ctx context.Context, opts api.ListOptions) ([]container.Summary, error) {
	s.record(ctx, "ContainerList", opts)
	return nil, nil
}

func (s *spyBackend) ContainerInspect(ctx context.Context, ref string, size bool) (container.InspectResponse, error) {
	s.record(ctx, "ContainerInspect", ref, size)
	return container.InspectResponse{}, nil
}

func (s *spyBackend) ContainerStart(ctx context.Context, ref string) ([]string, error) {
	s.record(ctx, "ContainerStart", ref)
	return nil, nil
}

func (s *spyBackend) ContainerStop(ctx context.Context, ref string, signal string, timeout *int) error {
	s.record(ctx, "ContainerStop", ref, signal, timeout)
	return nil
}

func (s *spyBackend) ContainerRestart(ctx context.Context, ref string, signal string, timeout *int) error {
	s.record(ctx, "ContainerRestart", ref, signal, timeout)
	return nil
}

func (s *spyBackend) ContainerKill(ctx context.Context, ref string, signal string) error {
	s.record(ctx, "ContainerKill", ref, signal)
	return nil
}

func (s *spyBackend) ContainerRemove(ctx context.Context, ref string, force, volumes bool) error {
	s.record(ctx, "ContainerRemove", ref, force, volumes)
	return nil
}

func (s *spyBackend) ContainersPrune(ctx context.Context, f api.Filters) (container.PruneReport, error) {
	s.record(ctx, "ContainersPrune", f)
	return container.PruneReport{}, nil
}

func (s *spyBackend) ContainerRename(ctx context.Context, ref, name string) error {
	s.record(ctx, "ContainerRename", ref, name)
	return nil
}

func (s *spyBackend) ContainerUnlink(ctx context.Context, name string) error {
	s.record(ctx, "ContainerUnlink", name)
	return nil
}

func (s *spyBackend) ContainerWait(
	ctx context.Context, ref string, condition container.WaitCondition,
) (<-chan container.WaitResponse, error) {
	s.record(ctx, "ContainerWait", ref, condition)
	return nil, nil
}

func (s *spyBackend) ContainerPause(ctx context.Context, ref string) error {
	s.record(ctx, "ContainerPause", ref)
	return nil
}

func (s *spyBackend) ContainerUnpause(ctx context.Context, ref string) error {
	s.record(ctx, "ContainerUnpause", ref)
	return nil
}

func (s *spyBackend) ContainerTop(ctx context.Context, ref, args string) (container.TopResponse, error) {
	s.record(ctx, "ContainerTop", ref, args)
	return container.TopResponse{}, nil
}

func (s *spyBackend) ContainerStats(
	ctx context.Context, ref string, stream, oneShot bool, _ func(container.StatsResponse) error,
) error {
	s.record(ctx, "ContainerStats", ref, stream, oneShot)
	return nil
}

func (s *spyBackend) ContainerUpdate(ctx context.Context, ref string, u container.UpdateConfig) (container.UpdateResponse, error) {
	s.record(ctx, "ContainerUpdate", ref, u)
	return container.UpdateResponse{}, nil
}

func (s *spyBackend) ContainerResize(ctx context.Context, ref string, height, width uint32) error {
	s.record(ctx, "ContainerResize", ref, height, width)
	return nil
}

func (s *spyBackend) ContainerLogs(ctx context.Context, ref string, opts api.LogsOptions, _ io.Writer) error {
	s.record(ctx, "ContainerLogs", ref, opts)
	return nil
}

func (s *spyBackend) ContainerTTY(ctx context.Context, ref string) (bool, error) {
	s.record(ctx, "ContainerTTY", ref)
	return false, nil
}

func (s *spyBackend) ContainerAttach(ctx context.Context, ref string, opts api.AttachOptions) (api.Stream, error) {
	s.record(ctx, "ContainerAttach", ref, opts)
	return nil, errNoConnection
}

func (s *spyBackend) ExecCreate(ctx context.Context, ref string, req container.ExecCreateRequest) (string, error) {
	s.record(ctx, "ExecCreate", ref, req)
	return "", nil
}

func (s *spyBackend) ExecStart(ctx context.Context, id string, req container.ExecStartRequest) (api.Stream, error) {
	s.record(ctx, "ExecStart", id, req)
	return nil, errNoConnection
}

func (s *spyBackend) ExecInspect(ctx context.Context, id string) (container.ExecInspectResponse, error) {
	s.record(ctx, "ExecInspect", id)
	return container.ExecInspectResponse{}, nil
}

func (s *spyBackend) ExecResize(ctx context.Context, id string, height, width uint32) error {
	s.record(ctx, "ExecResize", id, height, width)
	return nil
}

func (s *spyBackend) ContainerDial(ctx context.Context, ref string, port uint16) (*net.TCPConn, error) {
	s.record(ctx, "ContainerDial", ref, port)
	return nil, errNoConnection
}

func (s *spyBackend) ContainerStatPath(ctx context.Context, ref, path string) (container.PathStat, error) {
	s.record(ctx, "ContainerStatPath", ref, path)
	return container.PathStat{}, nil
}

func (s *spyBackend) ContainerArchive(ctx context.Context, ref, path string, _ func(container.PathStat) io.Writer) error {
	s.record(ctx, "ContainerArchive", ref, path)
	return nil
}

func (s *spyBackend) ContainerExtract(ctx context.Context, ref, path string, opts api.ExtractOptions, _ io.Reader) error {
	s.record(ctx, "ContainerExtract", ref, path, opts)
	return nil
}

func (s *spyBackend) ContainerExport(ctx context.Context, ref string, _ io.Writer) error {
	s.record(ctx, "ContainerExport", ref)
	return nil
}

func (s *spyBackend) ContainerChanges(ctx context.Context, ref string) ([]container.FilesystemChange, error) {
	s.record(ctx, "ContainerChanges", ref)
	return nil, nil
}

func (s *spyBackend) ContainerReplaced(ctx context.Context, ref string, onlyRemoved bool) ([]string, error) {
	s.record(ctx, "ContainerReplaced", ref, onlyRemoved)
	return nil, nil
}

func (s *spyBackend) ContainerCommit(ctx context.Context, ref string, opts api.CommitOptions) (string, error) {
	s.record(ctx, "ContainerCommit", ref, opts)
	return "", nil
}
