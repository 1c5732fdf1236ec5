// Package inuse answers "who needs this volume or image?" for a host that is about to remove one on its own accord.
//
// A service needs what its spec names at any scale and on any host, and what it would roll back to. A stack needs what its
// releases name, and what a deploy under way has reserved. A schedule of copies needs its volume. The host adds what only it knows,
// such as its containers.
package inuse

import (
	"context"
	"encoding/json"
	"maps"
	"slices"
	"strings"

	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/cmd/internal/services/volumebinding"
	"github.com/minictl/minictl/runtime/image"
	"github.com/minictl/minictl/runtime/volume"
)

// state is all that needs something, at one moment. Its methods are pure.
type state struct {
	specs           []*object.Service          // present and previous ones, and those of releases
	deploys         map[string]api.DeployNeeds // by stack
	releases        []*object.Release
	currentReleases []*object.Release // of the stacks that have one
	tasks           []*object.Task    // that have not ended
	bindings        []*object.Binding
	schedules       []*object.Schedule
}

// loadState follows the way that a deploy hands things on: from its claim to its release, and from that to the services.
func loadState(ctx context.Context, st store.Store, fresh bool) (*state, error) {
	s := &state{deploys: map[string]api.DeployNeeds{}}

	claims, err := object.Claims(ctx, st, fresh)
	if err != nil {
		return nil, err
	}
	for stack, c := range claims {
		s.deploys[stack] = c.DeployNeeds
	}

	configs, err := object.Configs(ctx, st, fresh)
	if err != nil {
		return nil, err
	}
	for _, c := range configs {
		s.addLegacyConfig(c.Spec)
	}

	if err := s.loadReleases(ctx, st, fresh); err != nil {
		return nil, err
	}

	v, err := object.ReadView(ctx, st, fresh)
	if err != nil {
		return nil, err
	}
	for _, service := range v.Services {
		if s.specs = append(s.specs, service); service.Previous != nil {
			s.addSpec(service.ID, *service.Previous)
		}
	}

	s.tasks = slices.DeleteFunc(slices.Collect(maps.Values(v.Tasks)), (*object.Task).Ended)
	s.bindings = slices.Collect(maps.Values(v.Bindings))
	s.schedules, err = object.Schedules(ctx, st, fresh)
	return s, err
}

func (s *state) loadReleases(ctx context.Context, st store.Store, fresh bool) error {
	stacks, err := object.Stacks(ctx, st, fresh)
	if err != nil {
		return err
	}

	s.releases, err = object.Releases(ctx, st, fresh)
	for _, r := range s.releases {
		s.addRelease(&r.ReleaseSpec)
		if slices.ContainsFunc(stacks, func(v *object.Stack) bool {
			return v.Name == r.Stack && v.Current() != nil && v.Current().Number == r.Number
		}) {
			s.currentReleases = append(s.currentReleases, r)
		}
	}
	return err
}

// addLegacyConfig adds what the client of 2bbf4e8 has stored. It skips what it cannot decode: nobody can roll back to that either.
func (s *state) addLegacyConfig(c swarm.ConfigSpec) {
	switch c.Labels[api.LabelDeploy] {
	case api.RoleLock:
		var reserved api.DeployNeeds
		_ = json.Unmarshal([]byte(c.Labels[api.LabelDeployNeeds]), &reserved)
		s.deploys[c.Labels[api.LabelStack]] = reserved

	case api.RoleRelease:
		if r, err := object.Unpack[api.ReleaseSpec](c.Data); err == nil {
			s.addRelease(r)
		}
	}
}

func (s *state) addRelease(r *api.ReleaseSpec) {
	for _, v := range r.Services {
		s.addSpec("", v.Spec)
	}
}

func (s *state) addSpec(id string, spec swarm.ServiceSpec) {
	service := &object.Service{ID: id}
	service.SetSpec(spec)
	s.specs = append(s.specs, service)
}

// needsVolume reports whether a volume of n is needed. Namesakes of a replica's data count: a user may yet have to choose one.
func (s *state) needsVolume(n object.Node, c volume.Instance) bool {
	return slices.ContainsFunc(s.specs, func(v *object.Service) bool { return volumebinding.Names(v, n, c.Name) }) ||
		slices.ContainsFunc(s.bindings, func(b *object.Binding) bool { return isBoundTo(b, n.ID, c) && s.hasService(b.Service) }) ||
		slices.ContainsFunc(s.schedules, func(v *object.Schedule) bool { return v.Volume == c.Name }) ||
		s.isReservedByDeploy(c.Name)
}

// isBoundTo reports whether a binding is to a node's copy. One that has just moved there counts before the binding has followed.
func isBoundTo(b *object.Binding, node string, c volume.Instance) bool {
	return b.Volume == c.Name && (b.Node == node || b.ID == c.ID)
}

func (s *state) hasService(name string) bool {
	return slices.ContainsFunc(s.specs, func(v *object.Service) bool { return v.Spec.Name == name })
}

// isReservedByDeploy also goes by the stack's prefix, because the names for an image's volumes are known only once that is built.
func (s *state) isReservedByDeploy(volume string) bool {
	for stack, reserved := range s.deploys {
		if strings.HasPrefix(volume, stack+"_") || slices.Contains(reserved.Volumes, volume) {
			return true
		}
	}
	return false
}

// successor returns the host of the volume that a user has chosen over a node's copy, or "".
func (s *state) successor(node string, c volume.Instance) (host string) {
	for _, b := range s.bindings {
		switch {
		case b.Volume != c.Name || c.Portable:
		case b.Node == node:
			return ""
		case b.Chosen && b.Global == "":
			host = max(host, b.Host)
		}
	}
	return host
}

// neededImages returns the needed references, each with one who needs it: "service web". They cover the spare copies.
func (s *state) neededImages() map[string]string {
	needed := map[string]string{}
	for stack, reserved := range s.deploys {
		for _, ref := range reserved.Images {
			needed[ref] = "the deploy of " + stack
		}
	}

	for _, t := range s.tasks {
		addImage(needed, t.Name, t.Spec)
	}
	maps.Copy(needed, s.lastingImages())
	return needed
}

// lastingImages returns those of images that stay needed until a service or a stack changes.
func (s *state) lastingImages() map[string]string {
	needed := map[string]string{}
	for _, r := range s.releases {
		for _, img := range r.Images {
			needed[img.Ref] = "stack " + r.Stack
		}
	}
	for _, v := range s.specs {
		addImage(needed, v.Spec.Name, v.Spec.TaskTemplate)
	}
	return needed
}

func addImage(needed map[string]string, service string, spec swarm.TaskSpec) {
	if c := spec.ContainerSpec; c != nil && c.Image != "" {
		needed[c.Image] = "service " + service
	}
}

func (s *state) needsImage(img image.Image) bool {
	return slices.ContainsFunc(slices.Collect(maps.Keys(s.neededImages())), img.Is)
}
