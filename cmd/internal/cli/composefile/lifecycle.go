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

// setMode chooses between replicas and a job.
func (s *service) setMode() {
	mode, n := cmp.Or(s.deploy().Mode, "replicated"), uint64(s.GetScale())
	if (s.setSchedule() || s.awaited()) && !strings.HasSuffix(mode, "-job") {
		mode += "-job"
	}

	switch mode {
	case "replicated":
		s.spec.Mode.Replicated = &swarm.ReplicatedService{Replicas: &n}
	case "replicated-job":
		s.spec.Mode.ReplicatedJob = &swarm.ReplicatedJob{MaxConcurrent: new(max(n, 1)), TotalCompletions: &n}
	case "global":
		s.spec.Mode.Global = &swarm.GlobalService{}
	case "global-job":
		s.spec.Mode.GlobalJob = &swarm.GlobalJob{}
	default:
		s.refuse("deploy.mode", "%q is unknown: choose replicated, global, replicated-job or global-job", s.Deploy.Mode)
	}

	if s.global() && n != 1 {
		s.refuse("deploy.replicas", "a global service has one replica on each host: leave it out")
	}
}

// awaited reports whether another service waits for this one to complete. Inactive ones count, as a service cannot change
// its mode.
func (s *service) awaited() bool {
	for _, other := range s.t.model.AllServices() {
		if other.DependsOn[s.Name].Condition == types.ServiceConditionCompletedSuccessfully {
			return true
		}
	}
	return false
}

func (s *service) job() bool { return s.spec.Mode.ReplicatedJob != nil || s.spec.Mode.GlobalJob != nil }

func (s *service) global() bool { return s.spec.Mode.Global != nil || s.spec.Mode.GlobalJob != nil }

// setRestart translates restart, or deploy.restart_policy if there is one.
func (s *service) setRestart() {
	policy := &swarm.RestartPolicy{Delay: new(restartDelay)}
	s.spec.TaskTemplate.RestartPolicy = policy

	key := "restart"
	condition, attempts, limited := strings.Cut(cmp.Or(s.Restart, "no"), ":")
	if p := s.deploy().RestartPolicy; p != nil {
		key, condition = "deploy.restart_policy.condition", cmp.Or(p.Condition, "any")
		policy.MaxAttempts, policy.Window = p.MaxAttempts, (*time.Duration)(p.Window)
		policy.Delay = cmp.Or((*time.Duration)(p.Delay), policy.Delay)
	} else if limited {
		n, err := strconv.ParseUint(attempts, 10, 32)
		if err != nil || condition != "on-failure" {
			condition = s.Restart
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
		if api.Scheduled(&s.spec) && key == "restart" { // the schedule brings it back
			policy.Condition = swarm.RestartPolicyConditionNone
		} else if s.job() {
			policy.Condition = swarm.RestartPolicyConditionOnFailure
		}
	default:
		s.refuse(key, `%q is unknown: choose "no", always, unless-stopped, on-failure or on-failure:5`, condition)
	}
}

// setUpdates chooses how replicas are replaced. What the files say wins, key by key.
func (s *service) setUpdates() {
	if s.job() {
		return
	}

	update := swarm.UpdateConfig{Parallelism: 1, Order: swarm.UpdateOrderStartFirst, FailureAction: swarm.UpdateFailureActionRollback}
	if s.exclusive {
		update.Order = swarm.UpdateOrderStopFirst
	}
	if !s.serves() && s.spec.TaskTemplate.RestartPolicy.Condition != swarm.RestartPolicyConditionAny {
		// It may be a one-shot, whose old version must not run again. A route rules that out, but must not change the containers.
		s.container().Labels[api.LabelMayComplete] = "true"
		if s.spec.Labels[api.LabelRoutes] == "" {
			update.FailureAction = swarm.UpdateFailureActionContinue
		}
	}
	isOrderGiven := value(s.deploy().UpdateConfig).Order != ""
	if isOrderGiven {
		s.t.app.OrderGiven = append(s.t.app.OrderGiven, s.spec.Name)
	}
	rollbacksMayOverlap := value(s.deploy().RollbackConfig).Order == string(swarm.UpdateOrderStartFirst)
	s.spec.Labels[api.LabelDefaultOrder] = strconv.FormatBool(!isOrderGiven && !rollbacksMayOverlap)
	given := value(s.deploy().UpdateConfig)
	isPaceGiven := given.Parallelism != nil || given.Delay != 0
	s.spec.Labels[api.LabelSwitchRoutes] = cmp.Or(s.spec.Labels[api.LabelSwitchRoutes], strconv.FormatBool(!isPaceGiven))
	s.spec.UpdateConfig = s.override("deploy.update_config", update, s.deploy().UpdateConfig)

	// A rollback that pauses would leave the bad version running.
	rollback := swarm.UpdateConfig{Parallelism: 1, Order: s.spec.UpdateConfig.Order, FailureAction: swarm.UpdateFailureActionContinue}
	s.spec.RollbackConfig = s.override("deploy.rollback_config", rollback, s.deploy().RollbackConfig)
}

// serves reports whether the service is certainly no one-shot. An exposed port or a disabled health check does not tell, as one-shots
// inherit both. A client of protocol 3 took them for proof, and what it has started stays as it is.
func (s *service) serves() bool {
	if len(s.Ports) > 0 || s.checked() {
		return true
	}

	return (len(s.Expose) > 0 || s.HealthCheck != nil) && slices.ContainsFunc(value(s.t.site.ExistingData).Services, func(d Deployed) bool {
		return d.Spec.Name == s.spec.Name && d.Runs && d.Spec.TaskTemplate.ContainerSpec.Labels[api.LabelMayComplete] == ""
	})
}

func (s *service) override(key string, u swarm.UpdateConfig, given *types.UpdateConfig) *swarm.UpdateConfig {
	if given == nil {
		return &u
	}

	u.Parallelism = *cmp.Or(given.Parallelism, &u.Parallelism)
	u.Delay, u.Monitor, u.MaxFailureRatio = time.Duration(given.Delay), time.Duration(given.Monitor), given.MaxFailureRatio
	u.Order = cmp.Or(swarm.UpdateOrder(given.Order), u.Order)
	u.FailureAction = cmp.Or(swarm.FailureAction(given.FailureAction), u.FailureAction)

	if !slices.Contains([]string{"", "pause", "continue", "rollback"}, given.FailureAction) {
		s.refuse(key+".failure_action", "%q is unknown: choose pause, continue or rollback", given.FailureAction)
	}
	if u.MaxFailureRatio < 0 || u.MaxFailureRatio > 1 {
		s.refuse(key+".max_failure_ratio", "%v is not a fraction: choose one from 0 to 1", u.MaxFailureRatio)
	}
	return &u
}
