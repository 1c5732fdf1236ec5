package server

import (
	"context"
	"io"

	"github.com/moby/moby/api/types/image"
	"github.com/moby/moby/api/types/registry"

	"github.com/minictl/minictl/cmd/internal/api"
	runtimeimage "github.com/minictl/minictl/runtime/image"
)

func (s *spyBackend) ImageList(ctx context.Context, all bool, f api.Filters) ([]image.Summary, error) {
	s.record(ctx, "ImageList", all, f)
	return nil, nil
}

func (s *spyBackend) ImageShares(ctx context.Context) (map[string]int64, error) {
	s.record(ctx, "ImageShares")
	return nil, nil
}

func (s *spyBackend) LayersSize(ctx context.Context) (int64, error) {
	s.record(ctx, "LayersSize")
	return 0, nil
}

func (s *spyBackend) ImageWithParent(ctx context.Context, ref string) (image.InspectResponse, string, error) {
	s.record(ctx, "ImageWithParent", ref)
	return image.InspectResponse{}, "", nil
}

func (s *spyBackend) ImageHistory(ctx context.Context, ref string) ([]image.HistoryResponseItem, error) {
	s.record(ctx, "ImageHistory", ref)
	return nil, nil
}

func (s *spyBackend) ImagePull(ctx context.Context, ref, platform, registryAuth string, _ api.Progress) error {
	s.record(ctx, "ImagePull", ref, platform, registryAuth)
	return nil
}

func (s *spyBackend) ImageLoad(ctx context.Context, _ io.Reader, platform string, _ api.Progress) error {
	s.record(ctx, "ImageLoad", platform)
	return nil
}

func (s *spyBackend) ImageFetch(ctx context.Context, url string, _ api.Progress) (io.ReadCloser, error) {
	s.record(ctx, "ImageFetch", url)
	return nil, errNoConnection
}

func (s *spyBackend) ImageImport(
	ctx context.Context, _ io.Reader, ref string, changes []string, message, platform string, _ api.Progress,
) error {
	s.record(ctx, "ImageImport", ref, changes, message, platform)
	return nil
}

func (s *spyBackend) ImageTag(ctx context.Context, ref, target string) error {
	s.record(ctx, "ImageTag", ref, target)
	return nil
}

func (s *spyBackend) ImageRemove(ctx context.Context, ref string, force, prune bool) ([]image.DeleteResponse, error) {
	s.record(ctx, "ImageRemove", ref, force, prune)
	return nil, nil
}

func (s *spyBackend) ImagesPrune(ctx context.Context, f api.Filters) (image.PruneReport, error) {
	s.record(ctx, "ImagesPrune", f)
	return image.PruneReport{}, nil
}

func (s *spyBackend) ImageSave(ctx context.Context, refs []string, _ io.Writer) error {
	s.record(ctx, "ImageSave", refs)
	return nil
}

func (s *spyBackend) ImagePush(ctx context.Context, name, tag, registryAuth string, _ api.Progress) error {
	s.record(ctx, "ImagePush", name, tag, registryAuth)
	return nil
}

func (s *spyBackend) RegistryLogin(ctx context.Context, auth registry.AuthConfig) (registry.AuthResponse, error) {
	s.record(ctx, "RegistryLogin", auth)
	return registry.AuthResponse{}, nil
}

func (s *spyBackend) DistributionInspect(ctx context.Context, ref, registryAuth string) (registry.DistributionInspect, error) {
	s.record(ctx, "DistributionInspect", ref, registryAuth)
	return registry.DistributionInspect{}, nil
}

func (s *spyBackend) ImageBuild(ctx context.Context, _ runtimeimage.Build, _ io.Reader, _ api.Progress) (string, error) {
	s.record(ctx, "ImageBuild")
	return "", nil
}
