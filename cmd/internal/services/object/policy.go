package object

import (
	"context"
	"slices"
	"strings"

	"github.com/moby/moby/api/types/mount"
	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cmd/internal/api"
)

// Policy is the value of KeyPolicy. It is not in the stack's record, which it may outlast.
type Policy struct {
	api.StackPolicy
	// Volumes, for a preview, are the own volumes of all its releases. Its expiry deletes no others. For a protected stack, they are the
	// volumes to which it wrote when it was removed.
	Volumes VolumeSources `json:",omitempty"`
}

// Policies reads the policies of all stacks from this host's copy of the store, by stack name.
func Policies(ctx context.Context, s store.Store) (map[string]Policy, error) {
	policies := map[string]Policy{}
	_, err := list(ctx, s, KeyPolicy, store.ReadLocal, func(policy *Policy, pair store.Pair) {
		policies[strings.TrimPrefix(pair.Key, KeyPolicy)] = *policy
	})
	return policies, err
}

// LocalPolicy reads a stack's policy from this host's copy of the store. A worker's copy has only the limits.
func LocalPolicy(ctx context.Context, s store.Store, stack string) (policy api.StackPolicy, err error) {
	_, err = store.GetJSON(ctx, s, KeyPolicy+stack, store.ReadLocal, &policy)
	return policy, err
}

// VolumeSources are the sources of volume mounts. That of an anonymous volume stands for one volume for each replica.
type VolumeSources []string

// Has reports whether a volume is among them.
func (sources VolumeSources) Has(volume string) bool {
	return slices.ContainsFunc(sources, func(source string) bool {
		base, isAnonymous := strings.CutSuffix(source, api.AnonymousVolumeSuffix)
		return source == volume || isAnonymous && strings.HasPrefix(volume, base+".")
	})
}

// WrittenVolumes returns the volumes to which a stack's services write, and those of its current release. services are the cluster's.
func WrittenVolumes(ctx context.Context, s store.Store, stack string, services []*Service) (sources VolumeSources) {
	var specs []swarm.ServiceSpec
	for _, service := range services {
		if service.Spec.Labels[api.LabelStack] == stack {
			specs = append(specs, service.Spec)
		}
	}
	for _, service := range LocalRelease(ctx, s, stack).Services {
		specs = append(specs, service.Spec)
	}

	for _, spec := range specs {
		for _, m := range spec.TaskTemplate.ContainerSpec.Mounts {
			if m.Type == mount.TypeVolume && m.Source != "" && !m.ReadOnly {
				sources = append(sources, m.Source)
			}
		}
	}
	return sources
}
