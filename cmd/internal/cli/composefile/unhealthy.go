package composefile

import (
	"fmt"

	"github.com/compose-spec/compose-go/v2/types"
	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/pkg/typo"
)

// setRestartUnhealthy translates x-restart-unhealthy. The restart policy must be set.
func (tr *lifecycleTranslator) setRestartUnhealthy() {
	key := "deploy.labels"
	text, isGiven := tr.spec.Labels[api.LabelRestartUnhealthy]
	if value, hasKey := tr.given.Extensions[api.KeyRestartUnhealthy]; hasKey {
		key = api.KeyRestartUnhealthy
		text = fmt.Sprint(value)
		isGiven = true
	}
	if !isGiven {
		text = api.DefaultRestartUnhealthy.String()
	}

	after, restarts, err := api.ParseRestartUnhealthy(text)
	if err != nil {
		tr.report.refuse(key, "%v", err)
		return
	}
	if restarts {
		text = after.String() // so that another spelling of the same time is no change
	}
	if !isJob(tr.spec) {
		tr.spec.Labels[api.LabelRestartUnhealthy] = text
	}

	alwaysRestarts := tr.spec.TaskTemplate.RestartPolicy.Condition == swarm.RestartPolicyConditionAny
	isMisplaced := hasKeyLike(tr.given.Extensions, api.KeyRestartUnhealthy) || hasKeyLike(value(tr.given.Deploy).Extensions, api.KeyRestartUnhealthy)
	switch {
	case isGiven && isJob(tr.spec):
		tr.report.note("%s of %s is ignored, because that is a job", api.KeyRestartUnhealthy, tr.given.Name)
	case isGiven && restarts && !alwaysRestarts:
		tr.report.note("%s of %s has no effect without restart: always or unless-stopped", api.KeyRestartUnhealthy, tr.given.Name)
	case !isGiven && isMisplaced:
		tr.report.note("%s has no %s: write that key directly below the service, beside its image", tr.given.Name, api.KeyRestartUnhealthy)
	}
}

// hasKeyLike reports whether extensions has a key, perhaps misspelled.
func hasKeyLike(extensions types.Extensions, wanted string) bool {
	for key := range extensions {
		if typo.Nearest(key, []string{wanted}) != "" {
			return true
		}
	}
	return false
}
