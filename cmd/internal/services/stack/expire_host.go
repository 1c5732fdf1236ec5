package stack

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"

	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/api/types/volume"

	"github.com/minictl/minictl/cluster"
	"github.com/minictl/minictl/cluster/network/rpc"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/filters"
	"github.com/minictl/minictl/cmd/internal/services/object"
)

// This file removes what an expired preview has on the hosts. Its images need no call: see inuse.ownerOf.

var callRemovePreview = rpc.Call[previewRemoval, struct{}]{Name: "stack/remove-preview", Callers: rpc.Managers, Idempotent: true}

// previewRemoval asks a host to remove a preview's volumes, and its containers of compose run.
type previewRemoval struct {
	Stack   string               `json:"stack"`
	Volumes object.VolumeSources `json:"volumes,omitempty"` // see object.Policy
	Spared  []string             `json:"spared,omitempty"`  // the volumes that other services mount
}

// covers reports whether a volume is the preview's own. One that an import has created has no labels.
func (r previewRemoval) covers(v volume.Volume) bool {
	creator := v.Labels[api.LabelStack]
	isImported := creator == "" && v.Labels[api.LabelComposeProject] == ""
	return r.Volumes.Has(v.Name) && (creator == r.Stack || isImported) && !slices.Contains(r.Spared, v.Name)
}

// removeFromHosts sends the removal to all hosts that can have volumes.
func (s *Stacks) removeFromHosts(ctx context.Context, state *clusterState, p object.Policy) error {
	removal := previewRemoval{Stack: state.name, Volumes: p.Volumes}
	for _, service := range state.services {
		for _, m := range service.Spec.TaskTemplate.ContainerSpec.Mounts {
			if isVolumeMount(m) && !state.owns(service.Spec.Labels) {
				removal.Spared = append(removal.Spared, m.Source)
			}
		}
	}

	errs := make([]error, len(state.nodes))
	var calls sync.WaitGroup
	for i, host := range state.nodes {
		if slices.Contains(state.witnesses, host.ID) {
			continue
		}
		calls.Go(func() {
			if _, err := callRemovePreview.Do(ctx, s.Peers, cluster.NodeID(host.ID), removal); err != nil {
				errs[i] = fmt.Errorf("remove the volumes of %s on %s: %w", state.name, host.Description.Hostname, err)
			}
		})
	}
	calls.Wait()
	return errors.Join(errs...)
}

// HostVolumes are one host's volumes.
type HostVolumes interface {
	VolumeList(ctx context.Context, f filters.Set) ([]volume.Volume, error)
	VolumeRemove(ctx context.Context, name string, force bool) error
}

// HostContainers are one host's containers.
type HostContainers interface {
	ContainerList(ctx context.Context, o api.ListOptions) ([]container.Summary, error)
	ContainerRemove(ctx context.Context, ref string, force, volumes bool) error
}

// ServePreviewRemoval returns the handler through which the leader removes an expired preview from this host.
func ServePreviewRemoval(volumes HostVolumes, containers HostContainers) rpc.Handler {
	return callRemovePreview.Handle(func(ctx context.Context, removal previewRemoval) (struct{}, error) {
		if err := validateStackName(removal.Stack); err != nil {
			return struct{}{}, err
		}
		containersErr := removeOneOffs(ctx, containers, removal.Stack)
		return struct{}{}, errors.Join(containersErr, removeVolumes(ctx, volumes, removal))
	})
}

func removeOneOffs(ctx context.Context, containers HostContainers, stack string) error {
	labels := map[string]bool{api.LabelStack + "=" + stack: true, api.LabelComposeOneOff + "=True": true}
	oneOffs, err := containers.ContainerList(ctx, api.ListOptions{All: true, Filters: api.Filters{"label": labels}})
	for _, c := range oneOffs {
		const force, withVolumes = true, true
		err = errors.Join(err, containers.ContainerRemove(ctx, c.ID, force, withVolumes))
	}
	return err
}

func removeVolumes(ctx context.Context, volumes HostVolumes, removal previewRemoval) error {
	all, err := volumes.VolumeList(ctx, nil)
	for _, v := range all {
		if removal.covers(v) {
			const mayBeMissing = true
			err = errors.Join(err, volumes.VolumeRemove(ctx, v.Name, mayBeMissing))
		}
	}
	return err
}
