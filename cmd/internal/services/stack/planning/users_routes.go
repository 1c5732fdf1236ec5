package planning

import (
	"slices"

	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/routing"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/cmd/internal/services/verdict"
)

// A release must not break the routes of its stack's users. This file says which users count, and when a failure is their own.

// WatchedUser is a user by whose routes a release is judged. It is stored.
type WatchedUser struct {
	Name string
	// Services has the user's services before the release, by ID.
	Services map[string]WatchedService
}

// WatchedService is a user's service before a release.
type WatchedService struct {
	Version uint64
	Stopped bool `json:",omitempty"`
	Running int  `json:",omitempty"` // replicas
}

// WatchUsers returns the users that have a route in a baseline.
func (s *State) WatchUsers(baseline verdict.Baseline) (watched []WatchedUser) {
	hasAnswered := func(service swarm.Service) bool { return slices.ContainsFunc(routing.Of(service.Spec), baseline.Has) }
	for _, user := range s.Users() {
		services := s.ServicesOfUser(user.Name)
		if !slices.ContainsFunc(services, hasAnswered) {
			continue
		}
		before := map[string]WatchedService{}
		for _, service := range services {
			stored := s.Stored[service.ID]
			before[service.ID] = WatchedService{Version: stored.Version, Stopped: stored.Stopped, Running: s.ReplicaCounts[service.ID].Running}
		}
		watched = append(watched, WatchedUser{Name: user.Name, Services: before})
	}
	return watched
}

// HasChanged reports whether somebody has updated, stopped, added or removed one of the user's services since the release began.
func (u WatchedUser) HasChanged(state *State) bool {
	services := state.ServicesOfUser(u.Name)
	return len(services) != len(u.Services) || slices.ContainsFunc(services, func(service swarm.Service) bool {
		before, existed := u.Services[service.ID]
		now := state.Stored[service.ID]
		return !existed || now.Version != before.Version || now.Stopped != before.Stopped || verdict.IsUpdating(now.Update)
	})
}

// HasOutage reports whether the user has lost a replica since the release began, for a reason that no other stack can cause. The state
// must have the user's tasks.
func (u WatchedUser) HasOutage(state *State) bool {
	return slices.ContainsFunc(state.ServicesOfUser(u.Name), func(service swarm.Service) bool {
		return state.ReplicaCounts[service.ID].Running < u.Services[service.ID].Running && state.isHeldDown(&service)
	})
}

// ServesUnasked reports whether one of a service's replicas serves on a host whose daemon is down, so that no probe reaches it.
func (s *State) ServesUnasked(service *swarm.Service) bool {
	return slices.ContainsFunc(s.tasksOf(service), func(task *object.Task) bool {
		return task.Serves() && s.Node(task.Node).Status.State == swarm.NodeStateUnknown
	})
}

// isHeldDown reports whether one of a service's replicas has no host that is up, or somebody has stopped or paused its container.
func (s *State) isHeldDown(service *swarm.Service) bool {
	count := s.ReplicaCounts[service.ID]
	stopped, _ := s.countStoppedByUser(service)
	lacksHost := func(task *object.Task) bool {
		return task.Wanted() && !task.Ended() && (task.Node == "" || s.isOnDownHost(task))
	}
	return stopped > 0 || count.UnpauseCommand != "" || count.StopUnconfirmed || slices.ContainsFunc(s.tasksOf(service), lacksHost)
}

// RecordUserVerdict adds a verdict on a service of one of the stack's users to the progress. Unless it is "ready", the rollout waits until
// the next Observe.
func (r *Rollout) RecordUserVerdict(spec swarm.ServiceSpec, v verdict.Verdict) *StepProgress {
	i := slices.IndexFunc(r.users, func(p *StepProgress) bool { return p.Spec.Name == spec.Name })
	if i < 0 {
		i = len(r.users)
		r.users = append(r.users, &StepProgress{Step: Step{Action: keep, ReleaseService: api.ReleaseService{Spec: spec}}, Begun: true})
	}
	r.users[i].RecordVerdict(v)
	return r.users[i]
}
