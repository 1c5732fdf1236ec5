package composefile

import (
	"cmp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/compose-spec/compose-go/v2/types"
	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/api"
)

// restartDelay is nearer to docker's 100 ms than Swarm's 5 s are.
const restartDelay = time.Second

// lifecycleTranslator translates when the replicas of a service run, restart and are replaced.
type lifecycleTranslator struct {
	given   *types.ServiceConfig
	project *Project
	site    *Site

	spec   *swarm.ServiceSpec
	needs  *hostNeeds
	app    *Application
	report reporter
}

// setMode chooses between replicas and a job.
func (tr *lifecycleTranslator) setMode() {
	mode, n := cmp.Or(value(tr.given.Deploy).Mode, "replicated"), uint64(tr.given.GetScale())
	if (tr.setSchedule() || tr.awaited()) && !strings.HasSuffix(mode, "-job") {
		mode += "-job"
	}

	switch mode {
	case "replicated":
		tr.spec.Mode.Replicated = &swarm.ReplicatedService{Replicas: &n}
	case "replicated-job":
		tr.spec.Mode.ReplicatedJob = &swarm.ReplicatedJob{MaxConcurrent: new(max(n, 1)), TotalCompletions: &n}
	case "global":
		tr.spec.Mode.Global = &swarm.GlobalService{}
	case "global-job":
		tr.spec.Mode.GlobalJob = &swarm.GlobalJob{}
	default:
		tr.report.refuse("deploy.mode", "%q is unknown: choose replicated, global, replicated-job or global-job", tr.given.Deploy.Mode)
	}

	if isGlobal(tr.spec) && n != 1 {
		tr.report.refuse("deploy.replicas", "a global service has one replica on each host: leave it out")
	}
}

// awaited reports whether another service waits for this one to complete. Inactive ones count, as a service cannot change
// its mode.
func (tr *lifecycleTranslator) awaited() bool {
	for _, services := range []types.Services{tr.project.model.Services, tr.project.model.DisabledServices} { // AllServices copies them
		for _, other := range services {
			if other.DependsOn[tr.given.Name].Condition == types.ServiceConditionCompletedSuccessfully {
				return true
			}
		}
	}
	return false
}

func isJob(spec *swarm.ServiceSpec) bool {
	return spec.Mode.ReplicatedJob != nil || spec.Mode.GlobalJob != nil
}

func isGlobal(spec *swarm.ServiceSpec) bool {
	return spec.Mode.Global != nil || spec.Mode.GlobalJob != nil
}

// setRestart translates restart, or deploy.restart_policy if there is one.
func (tr *lifecycleTranslator) setRestart() {
	policy := &swarm.RestartPolicy{Delay: new(restartDelay)}
	tr.spec.TaskTemplate.RestartPolicy = policy

	key := "restart"
	condition, attempts, limited := strings.Cut(cmp.Or(tr.given.Restart, "no"), ":")
	if p := value(tr.given.Deploy).RestartPolicy; p != nil {
		key, condition = "deploy.restart_policy.condition", cmp.Or(p.Condition, "any")
		policy.MaxAttempts, policy.Window = p.MaxAttempts, (*time.Duration)(p.Window)
		policy.Delay = cmp.Or((*time.Duration)(p.Delay), policy.Delay)
	} else if limited {
		n, err := strconv.ParseUint(attempts, 10, 32)
		if err != nil || condition != "on-failure" {
			condition = tr.given.Restart
		}
		policy.MaxAttempts = &n
	}

	switch condition {
	case "no", "none", "false":
		policy.Condition = swarm.RestartPolicyConditionNone
	case "on-failure":
		policy.Condition = swarm.RestartPolicyConditionOnFailure
	case "always", "unless-stopped", "any":
		policy.Condition = swarm.RestartPolicyConditionAny
		if api.Scheduled(tr.spec) && key == "restart" { // the schedule brings it back
			policy.Condition = swarm.RestartPolicyConditionNone
		} else if isJob(tr.spec) {
			policy.Condition = swarm.RestartPolicyConditionOnFailure
		}
	default:
		tr.report.refuse(key, `%q is unknown: choose "no", always, unless-stopped, on-failure or on-failure:5`, condition)
	}
}

// markStayingDown tells a restart policy of "no" from none at all, where that matters. The routes must be set.
func (tr *lifecycleTranslator) markStayingDown() {
	isGiven := tr.given.Restart != "" || value(tr.given.Deploy).RestartPolicy != nil
	if isGiven && tr.neverRestarts() && tr.hasPortsOrRoutes() {
		tr.spec.Labels[api.LabelStaysDown] = "true"
	}
}

func (tr *lifecycleTranslator) neverRestarts() bool {
	return !isJob(tr.spec) && tr.spec.TaskTemplate.RestartPolicy.Condition == swarm.RestartPolicyConditionNone
}

func (tr *lifecycleTranslator) hasPortsOrRoutes() bool {
	return len(tr.given.Ports) > 0 || tr.spec.Labels[api.LabelRoutes] != ""
}

// setUpdates chooses how replicas are replaced. What the files say wins, key by key. The leader fills in an order that they leave open.
func (tr *lifecycleTranslator) setUpdates() {
	if isJob(tr.spec) {
		return
	}

	update := swarm.UpdateConfig{Parallelism: 1, FailureAction: swarm.UpdateFailureActionRollback}
	if !tr.serves() && tr.spec.TaskTemplate.RestartPolicy.Condition != swarm.RestartPolicyConditionAny {
		// It may be a one-shot, whose old version must not run again. A route rules that out, but must not change the containers.
		containerSpec(tr.spec).Labels[api.LabelMayComplete] = "true"
		if tr.spec.Labels[api.LabelRoutes] == "" {
			update.FailureAction = swarm.UpdateFailureActionContinue
		}
	}
	isOrderGiven := value(value(tr.given.Deploy).UpdateConfig).Order != ""
	rollbacksMayOverlap := value(value(tr.given.Deploy).RollbackConfig).Order == string(swarm.UpdateOrderStartFirst)
	tr.spec.Labels[api.LabelDefaultOrder] = strconv.FormatBool(!isOrderGiven && !rollbacksMayOverlap)
	given := value(value(tr.given.Deploy).UpdateConfig)
	isPaceGiven := given.Parallelism != nil || given.Delay != 0
	tr.spec.Labels[api.LabelSwitchRoutes] = cmp.Or(tr.spec.Labels[api.LabelSwitchRoutes], strconv.FormatBool(!isPaceGiven))
	tr.spec.UpdateConfig = tr.override("deploy.update_config", update, value(tr.given.Deploy).UpdateConfig)

	// A rollback that pauses would leave the bad version running.
	rollback := swarm.UpdateConfig{Parallelism: 1, FailureAction: swarm.UpdateFailureActionContinue}
	tr.spec.RollbackConfig = tr.override("deploy.rollback_config", rollback, value(tr.given.Deploy).RollbackConfig)
}

// serves reports whether the service is certainly no one-shot. An exposed port or a disabled health check does not tell, as one-shots
// inherit both.
func (tr *lifecycleTranslator) serves() bool {
	return len(tr.given.Ports) > 0 || hasHealthCheck(tr.given)
}

func (tr *lifecycleTranslator) override(key string, u swarm.UpdateConfig, given *types.UpdateConfig) *swarm.UpdateConfig {
	if given == nil {
		return &u
	}

	u.Parallelism = *cmp.Or(given.Parallelism, &u.Parallelism)
	u.Delay, u.Monitor, u.MaxFailureRatio = time.Duration(given.Delay), time.Duration(given.Monitor), given.MaxFailureRatio
	u.Order = swarm.UpdateOrder(given.Order)
	u.FailureAction = cmp.Or(swarm.FailureAction(given.FailureAction), u.FailureAction)

	if !slices.Contains([]string{"", "pause", "continue", "rollback"}, given.FailureAction) {
		tr.report.refuse(key+".failure_action", "%q is unknown: choose pause, continue or rollback", given.FailureAction)
	}
	if u.MaxFailureRatio < 0 || u.MaxFailureRatio > 1 {
		tr.report.refuse(key+".max_failure_ratio", "%v is not a fraction: choose one from 0 to 1", u.MaxFailureRatio)
	}
	return &u
}
