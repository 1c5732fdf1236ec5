package planning

import (
	"slices"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/pkg/xslices"
	"github.com/minictl/minictl/cmd/internal/services/replica"
	"github.com/minictl/minictl/cmd/internal/services/stack/records"
)

// compose create, up --no-start and up --exit-code-from deploy services without starting them, so their rollout succeeds even if
// a service is broken. The release lists such services as unverified, and rollbacks skip them until they are known to work.

// unverifiedServices returns api.Release.Unverified for the release that the deployment is about to add.
func (d *Deployment) unverifiedServices() []string {
	current := d.History.Current()

	var names []string
	for _, service := range d.Target.Release.Services {
		name := service.Spec.Name
		if api.Scheduled(&service.Spec) || !IsGlobal(service.Spec) && ReplicasOf(service.Spec) == 0 {
			continue // no deploy starts this service
		}

		st := d.Steps.Step(name)
		previous := d.History.LastDeployedSpec().Service(name)
		isLeftStopped := d.Req.Limits.NoStart && st != nil && st.Spec.Labels[api.LabelStopped] != ""
		isChanged := previous == nil || !sameVersion(previous.Spec, service.Spec)
		wasUnverified := current != nil && slices.Contains(current.Unverified, name)
		if isChanged && isLeftStopped || !isChanged && wasUnverified {
			names = append(names, name)
		}
	}
	return names
}

// UpdateUnverified takes the services that have worked meanwhile, as after compose start, off the current release's list.
func UpdateUnverified(h *records.History, state *State) {
	current := h.Current()
	if current == nil {
		return
	}
	current.Unverified = xslices.Filter(current.Unverified, func(name string) bool {
		service := h.LastDeployedSpec().Service(name)
		return service != nil && !state.hasWorked(service.Spec, current.Time)
	})
}

// hasWorked reports whether a service has a spec, and its last started task runs or has ended without a failure. Ended tasks
// from before deployedAt do not count, because they had another spec.
func (s *State) hasWorked(spec swarm.ServiceSpec, deployedAt time.Time) bool {
	service := s.Service(spec.Name)
	if service == nil || !sameVersion(s.WithNetworkNames(service.Spec), spec) {
		return false
	}

	isStopped := s.Stored[service.ID].Stopped
	wasStopped := false
	for _, task := range s.tasksOf(service) {
		life := task.Life()
		if task.Created.Before(deployedAt) {
			return wasStopped || (task.State() == swarm.TaskStateRunning && !isStopped)
		}

		exit, hasExited := life.LastExit()
		switch {
		case !life.UnhealthySince.IsZero():
			return false
		case life.Latest.Cause == replica.Completed, task.State() == swarm.TaskStateRunning && !isStopped:
			return true
		case hasExited && exit.IsError():
			return false
		case task.State() == swarm.TaskStateRunning:
			return true
		case task.State() == swarm.TaskStateShutdown:
			// A stop also shuts down a task that only waits to replace a crashed one, so an earlier failure still counts.
			wasStopped = wasStopped || task.Status.Container != ""
		}
	}
	return wasStopped
}

// sameVersion reports whether two specs differ at most by compose stop, start and scale.
func sameVersion(a, b swarm.ServiceSpec) bool {
	a = api.CloneSpec(a)
	b = api.CloneSpec(b)
	delete(a.Labels, api.LabelStopped)
	delete(b.Labels, api.LabelStopped)
	a.Mode = b.Mode
	return len(diff(a, b)) == 0
}

// withVerifiedServices returns a copy of a rollback's baseline in which each unverified service has its last verified spec, if any.
func withVerifiedServices(h *records.History, baseline api.ReleaseSpec) *api.ReleaseSpec {
	baseline.Services = slices.Clone(baseline.Services)
	for i, service := range baseline.Services {
		name := service.Spec.Name
		deployed := h.LastDeployedSpec().Service(name)
		isUnverified := slices.Contains(h.Current().Unverified, name) && deployed != nil && sameVersion(deployed.Spec, service.Spec)
		if !isUnverified {
			continue
		}
		if verified := lastVerifiedService(h, name); verified != nil {
			baseline.Services[i] = *verified
		}
	}
	return &baseline
}

// lastVerifiedService returns a service from the last successful release that does not list it as unverified, or nil.
func lastVerifiedService(h *records.History, name string) *api.ReleaseService {
	for _, release := range slices.Backward(h.Releases) {
		if release.State == api.ReleaseDeployed && !slices.Contains(release.Unverified, name) {
			return h.Specs[release.Number].Service(name)
		}
	}
	return nil
}
