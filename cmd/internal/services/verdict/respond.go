package verdict

import (
	"encoding/json"
	"slices"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/apierror"
)

// Respond answers a client's request for verdicts. It restores a Tracker from the request's history, evaluates the cluster's
// state, and returns the new history with the verdicts.
func Respond(request api.VerdictRequest, cluster ClusterState) (api.VerdictResponse, error) {
	var tracker Tracker
	if len(request.History) > 0 {
		if err := json.Unmarshal(request.History, &tracker.histories); err != nil {
			return api.VerdictResponse{}, apierror.Invalid("invalid History: send that of the previous response, or none")
		}
	}

	change := Change{EarlierTasks: request.EarlierTasks}
	listed := map[string]bool{}
	for _, watched := range request.Services {
		if listed[watched.Service] {
			continue // a second evaluation would find no new failures, and overwrite the verdict that has them
		}
		listed[watched.Service] = true

		target := Target{WatchedService: watched}
		if rollout := cluster.findService(watched.Service); rollout != nil {
			// A client does not send the spec that it has written, so only a rollback shows that the spec is lost.
			update := rollout.Service.UpdateStatus
			target.SpecLost = IsRolledBack(update) && !wasAbortedEarlier(update, watched.EarlierUpdate)
		}
		change.Targets = append(change.Targets, target)
	}

	verdicts := tracker.Evaluate(change, cluster)
	histories, err := json.Marshal(tracker.histories)
	return api.VerdictResponse{Verdicts: verdicts, History: histories}, err
}

// IsRequested reports whether a request asks about the service with this ID and name.
func IsRequested(request api.VerdictRequest, id, name string) bool {
	return slices.ContainsFunc(request.Services, func(watched api.WatchedService) bool {
		return watched.Service == id || watched.Service == name
	})
}
