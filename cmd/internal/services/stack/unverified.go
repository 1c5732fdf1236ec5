package stack

import (
	"slices"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/pkg/xslices"
	"github.com/minictl/minictl/cmd/internal/services/replica"
)

// compose create, up --no-start and up --exit-code-from deploy services without starting them, so their rollout succeeds even if
// a service is broken. The release lists such services as unverified, and rollbacks skip them until they are known to work.

// isVerified reports whether a release has succeeded, and all of its services have run.
func isVerified(release api.Release) bool {
	return release.State == api.ReleaseDeployed && !hasUnverified(release)
}

func hasUnverified(release api.Release) bool { return len(release.Unverified) > 0 }

// unverifiedServices returns api.Release.Unverified for the release that the deployment is about to add.
func (d *deployment) unverifiedServices() []string {
	current := d.history.Current()

	var names []string
	for _, service := range d.target.release.Services {
		name := service.Spec.Name
		if api.Scheduled(&service.Spec) || !isGlobal(service.Spec) && replicasOf(service.Spec) == 0 {
			continue // no deploy starts this service
		}

		st := d.steps.step(name)
		previous := d.history.lastDeployedSpec().Service(name)
		isLeftStopped := d.req.Limits.NoStart && st != nil && st.Spec.Labels[api.LabelStopped] != ""
		isChanged := previous == nil || !sameVersion(previous.Spec, service.Spec)
		wasUnverified := current != nil && slices.Contains(current.Unverified, name)
		if isChanged && isLeftStopped || !isChanged && wasUnverified {
			names = append(names, name)
		}
	}
	return names
}

// updateUnverified takes the services that have worked meanwhile, as after compose start, off the current release's list.
func (h *history) updateUnverified(state *clusterState) {
	current := h.Current()
	if current == nil {
		return
	}
	current.Unverified = xslices.Filter(current.Unverified, func(name string) bool {
		service := h.lastDeployedSpec().Service(name)
		return service != nil && !state.hasWorked(service.Spec, current.Time)
	})
}

// hasWorked reports whether a service has a spec, and its last started task runs or has ended without a failure. Ended tasks
// from before deployedAt do not count, because they had another spec.
func (s *clusterState) hasWorked(spec swarm.ServiceSpec, deployedAt time.Time) bool {
	service := s.service(spec.Name)
	if service == nil || !sameVersion(s.withNetworkNames(service.Spec), spec) {
		return false
	}

	isStopped := s.stored[service.ID].Stopped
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
		case hasExited && exit.Cause != replica.Completed:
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
func (h *history) withVerifiedServices(baseline api.ReleaseSpec) *api.ReleaseSpec {
	baseline.Services = slices.Clone(baseline.Services)
	for i, service := range baseline.Services {
		name := service.Spec.Name
		deployed := h.lastDeployedSpec().Service(name)
		isUnverified := slices.Contains(h.Current().Unverified, name) && deployed != nil && sameVersion(deployed.Spec, service.Spec)
		if !isUnverified {
			continue
		}
		if verified := h.lastVerifiedService(name); verified != nil {
			baseline.Services[i] = *verified
		}
	}
	return &baseline
}

// lastVerifiedService returns a service from the last successful release that does not list it as unverified, or nil.
func (h *history) lastVerifiedService(name string) *api.ReleaseService {
	for _, release := range slices.Backward(h.Releases) {
		if release.State == api.ReleaseDeployed && !slices.Contains(release.Unverified, name) {
			return h.specs[release.Number].Service(name)
		}
	}
	return nil
}

// lastVerifiedBefore returns the last verified release with a lower number, or nil.
func (h *history) lastVerifiedBefore(number int) *api.Release {
	older := xslices.Filter(h.Releases, func(release api.Release) bool { return release.Number < number && isVerified(release) })
	return api.Stack{Releases: older}.Current()
}
