package execution

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/pkg/xslices"
	"github.com/minictl/minictl/cmd/internal/services/probe"
	"github.com/minictl/minictl/cmd/internal/services/stack/planning"
	"github.com/minictl/minictl/cmd/internal/services/verdict"
)

// This file checks the routes of the stack's users, after the stack's own.

// failingUser is a user with a route that answered before the release, and does not now.
type failingUser struct {
	planning.WatchedUser
	tracker *verdict.RouteTracker
	service swarm.Service
	probe   api.ReplicaProbe
	verdict verdict.Verdict
}

// verifyUsers probes the routes of the stack's users once no step is pending. The rollout waits while one of them fails. The error is set
// when it has failed for too long.
func (r *rolloutRunner) verifyUsers(ctx context.Context, state *planning.State) error {
	if len(r.plan.Users) == 0 || len(r.rollout.Pending()) > 0 {
		return nil
	}

	// A user that has answered is not asked again while the rollout waits for others. So the occasional errors of many users cannot add up,
	// and a broken user does not get the others flooded with probes.
	earlier := r.failingUsers
	users := xslices.Filter(r.plan.Users, func(user planning.WatchedUser) bool {
		hasAnswered := len(earlier) > 0 && trackerOf(earlier, user.Name) == nil
		return !hasAnswered && !user.HasChanged(state)
	})
	var specs []swarm.ServiceSpec
	for _, user := range users {
		specs = append(specs, specsOf(state.ServicesOfUser(user.Name))...)
	}
	probes := r.Services.Prober().ProbeRoutes(ctx, specs, routeProbeTimeout)

	r.failingUsers = nil
	for _, user := range users {
		if failing := r.judgeUser(state, user, probes, cmp.Or(trackerOf(earlier, user.Name), &verdict.RouteTracker{})); failing != nil {
			r.failingUsers = append(r.failingUsers, *failing)
		}
	}
	r.excuseUsers(ctx, state)
	return r.recordFailingUsers(state)
}

func trackerOf(failing []failingUser, name string) *verdict.RouteTracker {
	if user := xslices.Find(failing, func(user *failingUser) bool { return user.Name == name }); user != nil {
		return user.tracker
	}
	return nil
}

func specsOf(services []swarm.Service) (specs []swarm.ServiceSpec) {
	for _, service := range services {
		specs = append(specs, service.Spec)
	}
	return specs
}

// judgeUser returns nil if a user's routes answer as they did before the release. all has the probes of all users.
func (r *rolloutRunner) judgeUser(
	state *planning.State, user planning.WatchedUser, all []api.ReplicaProbe, tracker *verdict.RouteTracker,
) *failingUser {
	services := state.ServicesOfUser(user.Name)
	serviceByRoute := map[string]swarm.Service{}
	var probes []api.ReplicaProbe
	for _, service := range services {
		for _, route := range xslices.Filter(probe.RoutesOf(service.Spec.Labels), r.plan.Baseline.Has) {
			serviceByRoute[route.Name()] = service
			probes = append(probes, probesOfUserRoute(route, all)...)
		}
	}

	monitor := r.routeMonitor(slices.Concat(state.OwnSpecs(), specsOf(services)))
	v, failed := tracker.Evaluate(r.plan.Baseline, probes, monitor, time.Now())
	if v.State == api.VerdictReady {
		return nil
	}
	return &failingUser{WatchedUser: user, tracker: tracker, service: serviceByRoute[failed.Route.Name()], probe: failed, verdict: v}
}

// probesOfUserRoute returns the probes by which one route of a user is judged.
func probesOfUserRoute(route api.Route, all []api.ReplicaProbe) (probes []api.ReplicaProbe) {
	for _, p := range all {
		if p.Route.Name() == route.Name() {
			p.VisitorsFail = false // any restart of a shared database costs its users some requests
			probes = append(probes, p)
		}
	}
	if len(probes) == 0 {
		// No replica serves, as when the application crashes without its database.
		return []api.ReplicaProbe{{Route: route, Result: api.ProbeResult{Failure: api.ProbeRefused}}}
	}
	return probes
}

// excuseUsers drops the failing users for whose failure there is another explanation than the release.
func (r *rolloutRunner) excuseUsers(ctx context.Context, state *planning.State) {
	if len(r.failingUsers) == 0 {
		return
	}

	// The runner's state is older than the probes, and lacks the tasks of other stacks.
	if latest, err := r.Cluster.Load(ctx, ""); err == nil {
		latest.Name = state.Name
		state = latest
	}
	r.failingUsers = slices.DeleteFunc(r.failingUsers, func(user failingUser) bool {
		turn, err := r.records().LoadTurn(ctx, user.Name, store.ReadLocal)
		isChanging := err == nil && turn.Active != nil
		isUnasked := user.probe.Task == "" && state.ServesUnasked(&user.service)
		return isChanging || isUnasked || user.HasChanged(state) || user.HasOutage(state)
	})
}

// recordFailingUsers shows the users that the rollout waits for in its progress, and returns the failure of one that has had its time.
func (r *rolloutRunner) recordFailingUsers(state *planning.State) (failure error) {
	var names []string
	for _, user := range r.failingUsers {
		names = append(names, user.Name)
	}

	for _, user := range r.failingUsers {
		v := user.verdict
		v.Replicas = state.ReplicaCounts[user.service.ID]
		if v.State == api.VerdictFailed {
			v.Reason = fmt.Sprintf("%s uses %s, and %s answered before this change, and now gives %s; "+
				"if that is intended, repeat the command with --confirm %s",
				user.Name, r.stackName, user.probe.Route.CheckURL(), user.probe.Result, strings.Join(names, ","))
		}
		if progress := r.rollout.RecordUserVerdict(user.service.Spec, v); progress.Failed != nil && failure == nil {
			failure = progress.Failed
		}
	}
	return failure
}
