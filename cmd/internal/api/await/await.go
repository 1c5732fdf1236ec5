// Package await asks a daemon for verdicts until services have settled.
package await

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/runtime/wait"
)

const (
	// Monitor is the usual time for which services must have settled.
	Monitor = 5 * time.Second

	awaitInterval = 200 * time.Millisecond
	// maxVerdictAge is how long Await believes a verdict without a failure, if it cannot fetch a newer one.
	maxVerdictAge = 10 * time.Second
)

// Source fetches verdicts: a daemon's judgments of whether services are ready, still converging, or have failed.
type Source func(context.Context, api.VerdictRequest) (api.VerdictResponse, error)

// CountExits returns the exits that some services have had so far. Without any, it returns those of all.
func (fetch Source) CountExits(ctx context.Context, services ...string) (api.ExitCounts, error) {
	request := api.VerdictRequest{CountExits: true}
	for _, name := range services {
		request.Services = append(request.Services, api.WatchedService{Service: name})
	}
	response, err := fetch(ctx, request)
	return response.Exits, err
}

// Await waits for services that start without a rolling update, as after a restore from a backup, so that no update
// watches them for failures. It returns once all services have stayed ready or failed for the duration monitor, or when
// ctx ends. The result has the verdicts of the services that are not ready. The earlier exits are ignored.
func (fetch Source) Await(ctx context.Context, services []string, earlier api.ExitCounts, monitor time.Duration) map[string]api.Verdict {
	request := api.VerdictRequest{EarlierExits: earlier}
	unready := map[string]api.Verdict{}
	for _, name := range services {
		request.Services = append(request.Services, api.WatchedService{Service: name})
		unready[name] = unknown()
	}

	lastConverging := time.Now()
	lastFetched := time.Now()
	for len(services) > 0 {
		response, err := fetch(ctx, request)
		// If the request has changed, these verdicts are outdated. Ask again at once.
		if err == nil && excuseAbortedUpdates(request.Services, response.Verdicts) {
			continue
		}
		if err == nil {
			lastFetched = time.Now()
			request.History = response.History // the daemon's observations so far, which each request hands back
			unready = response.Verdicts
			maps.DeleteFunc(unready, func(_ string, v api.Verdict) bool { return v.State == api.VerdictReady })
		}

		isConverging := func(name string) bool { return unready[name].State == api.VerdictConverging }
		if err != nil || slices.ContainsFunc(services, isConverging) {
			lastConverging = time.Now()
		} else if time.Since(lastConverging) >= monitor {
			break
		}
		if !wait.Sleep(ctx, awaitInterval) {
			break
		}
	}

	if time.Since(lastFetched) > maxVerdictAge {
		for _, name := range services {
			if v := unready[name]; v.State != api.VerdictFailed && v.FailedTask == nil {
				unready[name] = unknown()
			}
		}
	}
	return unready
}

// unknown stands in for a verdict that could not be fetched. A daemon's verdict on a converging service has a code.
func unknown() api.Verdict { return api.Verdict{State: api.VerdictConverging} }

// IsUnknown reports whether a result of Await says nothing, because no recent verdict could be fetched.
func IsUnknown(v api.Verdict) bool { return v.State == api.VerdictConverging && v.Code == "" }

// excuseAbortedUpdates records paused and rolled back updates in EarlierUpdate, so that they do not count as failures,
// and reports whether it has changed services. A service keeps such a status from a failed deploy, which is often the
// reason for the restore.
func excuseAbortedUpdates(services []api.WatchedService, verdicts map[string]api.Verdict) (hasChanged bool) {
	for i, service := range services {
		v := verdicts[service.Service]
		isAborted := v.Code == api.VerdictPaused || v.Code == api.VerdictRolledBack
		isExcused := service.EarlierUpdate != nil && service.EarlierUpdate.State == v.UpdateState
		if isAborted && !isExcused {
			services[i].EarlierUpdate = &swarm.UpdateStatus{State: v.UpdateState}
			hasChanged = true
		}
	}
	return hasChanged
}

// DescribeUnready returns a line for each result of Await.
func DescribeUnready(unready map[string]api.Verdict) (lines []string) {
	for _, name := range slices.Sorted(maps.Keys(unready)) {
		v := unready[name]
		switch {
		case v.FailedTask != nil: // false below: even an exit with code 0 is a failure
			lines = append(lines, fmt.Sprintf("%s keeps failing (%s): see minictl service logs %[1]s", name, api.TaskFailure(*v.FailedTask)))
		case v.Reason != "":
			lines = append(lines, name+" does not run: "+v.Reason)
		default:
			lines = append(lines, name+" does not run yet: see minictl service ps "+name)
		}
	}
	return lines
}
