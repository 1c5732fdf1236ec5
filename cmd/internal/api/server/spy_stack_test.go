package server

import (
	"context"
	"io"

	"github.com/minictl/minictl/cmd/internal/api"
)

func (s *spyBackend) StackList(ctx context.Context) ([]api.Stack, error) {
	s.record(ctx, "StackList")
	return nil, nil
}

func (s *spyBackend) StackInspect(ctx context.Context, name string) (api.Stack, error) {
	s.record(ctx, "StackInspect", name)
	return api.Stack{}, nil
}

func (s *spyBackend) StackBuilds(ctx context.Context, name string) ([]api.ReleaseImage, error) {
	s.record(ctx, "StackBuilds", name)
	return nil, nil
}

func (s *spyBackend) StackCheck(ctx context.Context, name string, req api.StackCheck) error {
	s.record(ctx, "StackCheck", name, req)
	return nil
}

func (s *spyBackend) StackSecretNames(ctx context.Context, name string, req api.StackSecrets) (map[string]string, error) {
	s.record(ctx, "StackSecretNames", name, req)
	return nil, nil
}

func (s *spyBackend) StackDependencies(ctx context.Context, name string) (map[string][]api.Dependency, error) {
	s.record(ctx, "StackDependencies", name)
	return nil, nil
}

func (s *spyBackend) StackRemove(ctx context.Context, name string, forgetSite bool) error {
	s.record(ctx, "StackRemove", name, forgetSite)
	return nil
}

func (s *spyBackend) StackClaim(ctx context.Context, name string, c api.StackClaim) (api.StackClaimResponse, error) {
	s.record(ctx, "StackClaim", name, c)
	return api.StackClaimResponse{}, nil
}

func (s *spyBackend) StackUnclaim(ctx context.Context, name, token string) error {
	s.record(ctx, "StackUnclaim", name, token)
	return nil
}

func (s *spyBackend) StackHost(ctx context.Context, name string, req api.StackHostRequest) (api.StackHost, error) {
	s.record(ctx, "StackHost", name, req)
	return api.StackHost{}, nil
}

func (s *spyBackend) StackDeploy(ctx context.Context, name string, req api.StackDeploy) (api.StackPlan, error) {
	s.record(ctx, "StackDeploy", name, req)
	return api.StackPlan{}, nil
}

func (s *spyBackend) StackOperate(ctx context.Context, req api.StackOperation) (api.OperationResponse, error) {
	s.record(ctx, "StackOperate", req)
	return api.OperationResponse{}, nil
}

func (s *spyBackend) OperationInspect(ctx context.Context, id string) (api.StackRollout, error) {
	s.record(ctx, "OperationInspect", id)
	return api.StackRollout{}, nil
}

func (s *spyBackend) ImageJoin(ctx context.Context, ref, current string, dryRun bool) (api.JoinedImage, error) {
	s.record(ctx, "ImageJoin", ref, current, dryRun)
	return api.JoinedImage{}, nil
}

func (s *spyBackend) HostTag(ctx context.Context, tag string) (api.HostTag, error) {
	s.record(ctx, "HostTag", tag)
	return api.HostTag{}, nil
}

func (s *spyBackend) OutdatedImages(ctx context.Context, req api.OutdatedRequest) ([]api.OutdatedImage, error) {
	s.record(ctx, "OutdatedImages", req)
	return nil, nil
}

func (s *spyBackend) UploadListing(ctx context.Context, ref string, _ io.Writer) error {
	s.record(ctx, "UploadListing", ref)
	return nil
}

func (s *spyBackend) Upload(ctx context.Context, req api.UploadRequest, _ io.Reader) error {
	s.record(ctx, "Upload", req)
	return nil
}

func (s *spyBackend) DockerRemains(ctx context.Context, project string) (api.Remains, error) {
	s.record(ctx, "DockerRemains", project)
	return api.Remains{}, nil
}

func (s *spyBackend) StackRelocate(ctx context.Context, req api.RelocationRequest) (api.Relocation, error) {
	s.record(ctx, "StackRelocate", req)
	return api.Relocation{}, nil
}

func (s *spyBackend) CatchUp(ctx context.Context, operation string) error {
	s.record(ctx, "CatchUp", operation)
	return nil
}

func (s *spyBackend) StackVariables(ctx context.Context, name string, withValues bool) (api.StackVariables, error) {
	s.record(ctx, "StackVariables", name, withValues)
	return api.StackVariables{}, nil
}

func (s *spyBackend) StackVariablesUpdate(ctx context.Context, name string, update api.VariablesUpdate) (api.VariablesResult, error) {
	s.record(ctx, "StackVariablesUpdate", name, update)
	return api.VariablesResult{}, nil
}

func (s *spyBackend) StackProtect(ctx context.Context, name string, protected bool) error {
	s.record(ctx, "StackProtect", name, protected)
	return nil
}

func (s *spyBackend) StackLimit(ctx context.Context, name string, update api.StackLimitsUpdate) (api.StackLimitsResult, error) {
	s.record(ctx, "StackLimit", name, update)
	return api.StackLimitsResult{}, nil
}

func (s *spyBackend) StackUsers(ctx context.Context, name string) (api.StackUsers, error) {
	s.record(ctx, "StackUsers", name)
	return nil, nil
}

func (s *spyBackend) StackFiles(ctx context.Context, name string) (api.StackFiles, error) {
	s.record(ctx, "StackFiles", name)
	return api.StackFiles{}, nil
}

func (s *spyBackend) StackChanges(ctx context.Context, name string) ([]api.StackChange, error) {
	s.record(ctx, "StackChanges", name)
	return nil, nil
}
