package migrate

import (
	"context"
	"strings"
)

// repeatUndoneSteps concerns a deploy that is under way. Before protocol 8, a service could roll its update back by itself during a deploy.
// A rollout no longer expects that, and would take the earlier spec for a success. So such a service's step counts as not begun.
func repeatUndoneSteps(ctx context.Context, c Cluster) error {
	services, err := readTrees(ctx, c.Store, "service/")
	if err != nil {
		return err
	}
	isRolledBack := map[string]bool{}
	for _, service := range services {
		isRolledBack[service.at("spec").text("Name")] = strings.HasPrefix(service.at("update").text("State"), "rollback_")
	}

	return editTrees(ctx, c.Store, "stack/", func(stack jsonTree) {
		rollout := stack.at("Rollout")
		for _, step := range rollout.list("Services") {
			if rollout.text("State") == "deploying" && step.text("Action") != "keep" && isRolledBack[step.text("Service")] {
				delete(step, "Begun")
				delete(step, "Done")
			}
		}
	})
}
