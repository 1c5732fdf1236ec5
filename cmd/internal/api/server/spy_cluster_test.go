package server

import (
	"context"
	"io"

	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/api"
)

func (s *spyBackend) ClusterInit(ctx context.Context, req api.ClusterInitRequest) (api.ClusterInitResponse, error) {
	s.record(ctx, "ClusterInit", req)
	return api.ClusterInitResponse{}, nil
}

func (s *spyBackend) ClusterJoin(ctx context.Context, req api.ClusterJoinRequest) (api.ClusterJoinResponse, error) {
	s.record(ctx, "ClusterJoin", req)
	return api.ClusterJoinResponse{}, nil
}

func (s *spyBackend) ClusterLeave(ctx context.Context, force bool) error {
	s.record(ctx, "ClusterLeave", force)
	return nil
}

func (s *spyBackend) ClusterToken(ctx context.Context, role swarm.NodeRole, rotate bool) (api.ClusterToken, error) {
	s.record(ctx, "ClusterToken", role, rotate)
	return api.ClusterToken{}, nil
}

func (s *spyBackend) JoinTokens(ctx context.Context) (swarm.JoinTokens, error) {
	s.record(ctx, "JoinTokens")
	return swarm.JoinTokens{}, nil
}

func (s *spyBackend) ClusterStatus(ctx context.Context) (api.ClusterStatus, error) {
	s.record(ctx, "ClusterStatus")
	return api.ClusterStatus{}, nil
}

func (s *spyBackend) ClusterRecover(ctx context.Context, dryRun bool) (api.ClusterRecoverResponse, error) {
	s.record(ctx, "ClusterRecover", dryRun)
	return api.ClusterRecoverResponse{}, nil
}

func (s *spyBackend) ClusterRejoin(ctx context.Context, req api.ClusterRejoinRequest) error {
	s.record(ctx, "ClusterRejoin", req)
	return nil
}

func (s *spyBackend) ClusterRejoinPlan(ctx context.Context, req api.ClusterRejoinRequest) (api.ClusterRejoinPlan, error) {
	s.record(ctx, "ClusterRejoinPlan", req)
	return api.ClusterRejoinPlan{}, nil
}

func (s *spyBackend) ClusterDismissDropped(ctx context.Context) error {
	s.record(ctx, "ClusterDismissDropped")
	return nil
}

func (s *spyBackend) ClusterAdvertise(ctx context.Context, req api.ClusterAdvertiseRequest) (api.ClusterAdvertiseResponse, error) {
	s.record(ctx, "ClusterAdvertise", req)
	return api.ClusterAdvertiseResponse{}, nil
}

func (s *spyBackend) ClusterAccept(ctx context.Context, node string) error {
	s.record(ctx, "ClusterAccept", node)
	return nil
}

func (s *spyBackend) ClusterClaim(ctx context.Context) error {
	s.record(ctx, "ClusterClaim")
	return nil
}

func (s *spyBackend) ClusterFind(ctx context.Context, node, addr string) (api.ClusterFindResponse, error) {
	s.record(ctx, "ClusterFind", node, addr)
	return api.ClusterFindResponse{}, nil
}

func (s *spyBackend) ClusterBackup(ctx context.Context, _ io.Writer) error {
	s.record(ctx, "ClusterBackup")
	return nil
}

func (s *spyBackend) ClusterRestore(
	ctx context.Context, req api.ClusterRestoreRequest, _ io.Reader,
) (api.ClusterRestoreResponse, error) {
	s.record(ctx, "ClusterRestore", req)
	return api.ClusterRestoreResponse{}, nil
}

func (s *spyBackend) ClusterRestorePlan(ctx context.Context, req api.ClusterRestoreRequest, _ io.Reader) (api.ClusterRestorePlan, error) {
	s.record(ctx, "ClusterRestorePlan", req)
	return api.ClusterRestorePlan{}, nil
}

func (s *spyBackend) ClusterRotateCA(ctx context.Context, finish bool) error {
	s.record(ctx, "ClusterRotateCA", finish)
	return nil
}

func (s *spyBackend) ClusterRotation(ctx context.Context) (api.ClusterRotation, error) {
	s.record(ctx, "ClusterRotation")
	return api.ClusterRotation{}, nil
}

func (s *spyBackend) ClusterUpdate(ctx context.Context, req api.ClusterUpdateRequest) error {
	s.record(ctx, "ClusterUpdate", req)
	return nil
}

func (s *spyBackend) ClusterUpdateProgress(ctx context.Context) (api.ClusterUpdateProgress, error) {
	s.record(ctx, "ClusterUpdateProgress")
	return api.ClusterUpdateProgress{}, nil
}

func (s *spyBackend) SwarmUpdate(ctx context.Context, version uint64, spec swarm.Spec) error {
	s.record(ctx, "SwarmUpdate", version, spec)
	return nil
}

func (s *spyBackend) ClusterRole(ctx context.Context, req api.ClusterRoleRequest) (api.ClusterRoleResponse, error) {
	s.record(ctx, "ClusterRole", req)
	return api.ClusterRoleResponse{}, nil
}

func (s *spyBackend) NodeList(ctx context.Context, f api.Filters) ([]swarm.Node, error) {
	s.record(ctx, "NodeList", f)
	return nil, nil
}

func (s *spyBackend) NodeInspect(ctx context.Context, ref string) (swarm.Node, error) {
	s.record(ctx, "NodeInspect", ref)
	return swarm.Node{}, nil
}

func (s *spyBackend) NodeRemove(ctx context.Context, ref string, force bool) error {
	s.record(ctx, "NodeRemove", ref, force)
	return nil
}

func (s *spyBackend) NodeUpdate(ctx context.Context, ref string, version uint64, spec swarm.NodeSpec) error {
	s.record(ctx, "NodeUpdate", ref, version, spec)
	return nil
}

func (s *spyBackend) Dial(ctx context.Context, ref, user string) (io.ReadWriteCloser, string, error) {
	s.record(ctx, "Dial", ref, user)
	return nil, "", errNoConnection
}
