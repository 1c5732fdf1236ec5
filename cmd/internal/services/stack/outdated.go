package stack

import (
	"context"
	"slices"

	"github.com/containerd/platforms"
	"github.com/moby/moby/api/types/swarm"
	ocispec "github.com/opencontainers/image-spec/specs-go/v1"

	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/apierror"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/cmd/internal/services/stack/outdated"
)

// OutdatedImages returns the stacks' images and bases whose tags have moved in their registries, or cannot be checked.
func (s *Stacks) OutdatedImages(ctx context.Context, req api.OutdatedRequest) ([]api.OutdatedImage, error) {
	services, err := object.Services(ctx, s.store(), store.ReadLocal)
	if err != nil {
		return nil, err
	}
	for _, name := range req.Stacks {
		if !slices.ContainsFunc(services, func(service *object.Service) bool { return service.Spec.Labels[api.LabelStack] == name }) {
			return nil, apierror.NotFound("stack %s has no services: minictl stack ls lists the stacks", name)
		}
	}

	state := outdated.State{Logins: req.Logins}
	for _, service := range services {
		stack := service.Spec.Labels[api.LabelStack]
		isSelected := stack != "" && (len(req.Stacks) == 0 || slices.Contains(req.Stacks, stack))
		if isSelected && service.Spec.TaskTemplate.ContainerSpec != nil {
			auth, _ := object.OpenAuth(service.Auth, s.Services.Sealer.Open) // without them, the registry's denial is reported
			state.Services = append(state.Services, outdated.Service{Spec: service.Spec, Auth: auth})
		}
	}
	if state.Releases, err = object.Releases(ctx, s.store(), store.ReadLocal); err != nil {
		return nil, err
	}

	nodes, err := s.Services.Cluster.NodeList(ctx, nil)
	if err != nil {
		return nil, err
	}
	for _, node := range nodes {
		// A drained host runs nothing. That includes a witness.
		if p := node.Description.Platform; p.Architecture != "" && node.Spec.Availability != swarm.NodeAvailabilityDrain {
			state.Hosts = append(state.Hosts, platforms.Normalize(ocispec.Platform{OS: p.OS, Architecture: p.Architecture}))
		}
	}
	return outdated.Find(ctx, s.Images, state), nil
}
