package stack

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/apierror"
	"github.com/minictl/minictl/cmd/internal/pkg/xslices"
	"github.com/minictl/minictl/cmd/internal/services/leadership"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/cmd/internal/services/schedule"
	"github.com/minictl/minictl/cmd/internal/services/stack/planning"
	"github.com/minictl/minictl/cmd/internal/services/stack/records"
	"github.com/minictl/minictl/cmd/internal/services/volumebinding"
)

// This file changes pins. A pin is the constraint that a deploy adds to keep a service on one host; see
// volumebinding/pin.go. A stack's home is the host that stands in for compose's single machine. It runs the services
// that need a device, a bind mount of an absolute path, or a port on a particular host address.

const pinRetryInterval = 500 * time.Millisecond

// FollowData calls PinToData after each change of a binding, since the command that has made the change may have been interrupted.
// It is the Run function of a leadership.Loop.
func (s *Stacks) FollowData(ctx context.Context) error {
	// A move or a restore changes a binding.
	return leadership.Follow(ctx, s.store(), []string{object.KeyBinding}, func() time.Duration {
		if err := s.pinToData(ctx, store.ReadLocal); err != nil {
			s.Log.Debug("cannot make constraints follow the data; will retry", "err", err)
			return pinRetryInterval
		}
		return 0
	})
}

// PinToData changes each movable pin to the host that has all of the service's volumes. A move, a restore or a bind calls it before
// it returns, because a deploy or a rollback that finds the old pin is refused.
func (s *Stacks) PinToData(ctx context.Context) error { return s.pinToData(ctx, store.ReadFromLeader) }

func (s *Stacks) pinToData(ctx context.Context, fresh bool) error {
	state, err := s.Services.Bindings().BindState(ctx, fresh)
	if err != nil {
		return err
	}
	bindings := volumebinding.New(state)

	var errs []error
	for _, service := range state.Services {
		pinned := volumebinding.PinnedHost(service.Spec)
		if pinned == "" {
			continue
		}
		hosts := bindings.DataHosts(service.Spec.Name)
		if len(hosts) == 1 && hosts[0] != pinned && s.whyPinStays(ctx, service, state.Nodes) == "" {
			errs = append(errs, s.changePin(ctx, service, hosts[0]))
		}
	}
	return errors.Join(errs...)
}

// whyPinStays returns why a service cannot leave its host, or "" if its pin may be changed. A service without a pin,
// which only the user's own constraints or its image tie to a host, always stays.
func (s *Stacks) whyPinStays(ctx context.Context, service *object.Service, nodes []object.Node) string {
	return volumebinding.WhyPinStays(service, object.LocalRelease(ctx, s.store(), service.Spec.Labels[api.LabelStack]), nodes)
}

// changePin pins a service to another host. It updates the stack's releases first and the service last, so that an
// interrupted change is noticed and repeated.
func (s *Stacks) changePin(ctx context.Context, service *object.Service, to string) error {
	name, from := service.Spec.Name, volumebinding.PinnedHost(service.Spec)
	if err := s.relocateHistory(ctx, service.Spec.Labels[api.LabelStack], name, api.RelocationRequest{From: from, To: to}); err != nil {
		return err
	}
	return s.Services.ChangePin(ctx, service.ID, from, to)
}

// relocateHistory changes a service's pin in the stack's stored releases, which are the deployed versions that a
// rollback may return to.
func (s *Stacks) relocateHistory(ctx context.Context, stack, service string, move api.RelocationRequest) error {
	for _, release := range object.LocalStack(ctx, s.store(), stack).Releases {
		// Together, the releases might not fit into a transaction.
		err := s.records().Update(ctx, "relocate stack "+stack, func(ctx context.Context) (store.Txn, error) {
			h, err := s.records().LoadHistory(ctx, stack)
			switch {
			case err != nil:
				return store.Txn{}, err
			case h.HasActiveRollout():
				return store.Txn{}, apierror.Unavailable("%s is being deployed: repeat the command when that has ended", stack)
			case !relocate(h, release.Number, service, move):
				return store.Txn{}, nil
			}
			return h.SaveTxn()
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// relocate changes a service's pin in one release. The release's home moves too, once no service is pinned to it.
func relocate(h *records.History, number int, service string, move api.RelocationRequest) (hasChanged bool) {
	release := h.Specs[number]
	if release == nil {
		return false
	}
	if recorded := release.Service(service); recorded != nil && planning.IsKeptOn(recorded.Spec, move.From) {
		recorded.Spec.TaskTemplate.Placement.Constraints = volumebinding.PinTo(move.To)
		hasChanged = true
	}

	isHomeInUse := slices.ContainsFunc(release.Services, func(s api.ReleaseService) bool { return planning.IsKeptOn(s.Spec, move.From) })
	if release.Home == move.From && !isHomeInUse {
		release.Home, release.HomeIsChosen = move.To, false // the user has chosen another host
		if release == h.LastDeployedSpec() {
			h.Home, h.HomeIsChosen = move.To, false
		}
		hasChanged = true
	}
	h.UnsavedSpecs = append(h.UnsavedSpecs, number)
	return hasChanged
}

// StackRelocate moves stack homes, and the pins of services without volumes, from one host to another. PinToData moves
// the other pins. If the host is down, its replicas without a restart policy are replaced too.
// If req.To is empty, StackRelocate only reports which services would move or stay.
func (s *Stacks) StackRelocate(ctx context.Context, req api.RelocationRequest) (api.Relocation, error) {
	result := api.Relocation{Staying: map[string]string{}}
	state, err := s.Services.Bindings().BindState(ctx, store.ReadFromLeader)
	if err != nil {
		return result, err
	}
	if req.To != "" && !slices.ContainsFunc(state.Nodes, func(n object.Node) bool { return n.Name() == req.To }) {
		return result, apierror.NotFound("the cluster has no host %.80q: see minictl node ls", req.To)
	}

	bindings := volumebinding.New(state)
	for _, service := range state.Services {
		allowed := xslices.Filter(state.Nodes, func(n object.Node) bool { return schedule.Allows(service, n) })
		hasNoOtherHost := len(allowed) == 1 && allowed[0].Name() == req.From && !planning.IsGlobal(service.Spec)
		if !planning.IsKeptOn(service.Spec, req.From) && !hasNoOtherHost {
			continue
		}

		name := service.Spec.Name
		if reason := s.whyPinStays(ctx, service, state.Nodes); reason != "" {
			result.Staying[name] = reason
			continue
		}

		result.Following = append(result.Following, name)
		if req.To != "" && len(bindings.DataHosts(name)) == 0 {
			if err := s.changePin(ctx, service, req.To); err != nil {
				return result, err
			}
		}
	}
	slices.Sort(result.Following)

	for _, n := range state.Nodes {
		if req.To != "" && n.Name() == req.From && n.Status.State == swarm.NodeStateDown {
			if err := s.Services.ReplaceStranded(ctx, n.ID); err != nil {
				return result, err
			}
		}
	}
	return result, s.relocateHomes(ctx, req)
}

// relocateHomes moves the home of each stack from req.From to req.To, unless a service is still pinned to it.
func (s *Stacks) relocateHomes(ctx context.Context, req api.RelocationRequest) error {
	stacks, err := object.Stacks(ctx, s.store(), store.ReadLocal)
	for _, stack := range stacks {
		if req.To != "" && stack.Home == req.From {
			const noService = ""
			err = errors.Join(err, s.relocateHistory(ctx, stack.Name, noService, req))
		}
	}
	return err
}
