package replica

import (
	"cmp"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/api"
)

// DefaultDelay is Swarm's pause between a run's end and the next start.
const DefaultDelay = 5 * time.Second

// Rules say how the replicas of a spec live. Swarm's services and compose's differ only in these values.
type Rules struct {
	// The restart policy, with Swarm's defaults filled in. MaxAttempts and Window are 0 if there is no limit.
	Condition   swarm.RestartPolicyCondition
	Delay       time.Duration
	MaxAttempts int
	Window      time.Duration
	// OutlastsHost is set if the replica comes back after its host's reboot or loss, although the Condition restarts nothing.
	OutlastsHost bool

	// With any of these three, the exit code 0 is no failure.
	IsJob       bool
	MayComplete bool // the replica has then done its work, and is not restarted
	Periodic    bool // its long Delay stands in for a schedule

	// KeepsContainer is set if all runs are in one container, until an update or a move. Otherwise each restart takes a new one,
	// which Docker's API shows as a new task.
	KeepsContainer bool
	// BacksOff is set if the pause before a restart grows while the runs are short.
	BacksOff bool
	// RunsOnWhenUnhealthy is set if a failing health check only costs a replica its traffic. Otherwise the replica is stopped.
	RunsOnWhenUnhealthy bool
	// RestartsUnhealthy is set if a replica that has been ready is stopped all the same, after RestartUnhealthyAfter.
	RestartsUnhealthy     bool
	RestartUnhealthyAfter time.Duration

	// InProject is set if the replica belongs to a compose project, with its releases, its commands and its home host.
	InProject bool
	// OwnNames is set if names resolve as in compose, from the start on, and a replica's number is part of its name.
	OwnNames bool
	// KeepsAddresses is set if a single replica that stops first passes its addresses on, even without data.
	KeepsAddresses bool
	// KeepsLogs is set if a container's log is archived when the container is removed.
	KeepsLogs bool
	// NamesVolumes is set if a deploy has given a name to each volume that must last, so that no anonymous one is passed on.
	NamesVolumes bool
	// SharesVolumes is set if the replicas use one copy of a volume, unless the spec spreads them.
	SharesVolumes bool
	// AdaptsOrder is set if the order of an update also depends on what the replica runs.
	AdaptsOrder bool
	// MovesGently is set if a drain lets a job finish, and moves other replicas whatever their restart policy.
	MovesGently bool
}

// RulesOf derives the rules from a task's spec and its service's labels.
func RulesOf(spec swarm.TaskSpec, serviceLabels map[string]string, isJob bool) Rules {
	var labels map[string]string
	if spec.ContainerSpec != nil {
		labels = spec.ContainerSpec.Labels
	}
	rules := RulesOfContainer(labels)
	rules.setPolicy(spec.RestartPolicy)

	restartsAlways := rules.Condition == swarm.RestartPolicyConditionAny
	rules.IsJob = isJob
	rules.MayComplete = labels[api.LabelMayComplete] == "true" && !restartsAlways
	rules.Periodic = api.Periodic(spec)
	if isJob {
		rules.KeepsContainer, rules.RunsOnWhenUnhealthy = false, false
	}

	if rules.RunsOnWhenUnhealthy && restartsAlways {
		rules.RestartUnhealthyAfter, rules.RestartsUnhealthy = api.DefaultRestartUnhealthy, true
		if setting := serviceLabels[api.LabelRestartUnhealthy]; setting != "" {
			rules.RestartUnhealthyAfter, rules.RestartsUnhealthy, _ = api.ParseRestartUnhealthy(setting) // the API refuses an invalid one
		}
	}
	return rules
}

// RulesOfContainer returns as much of the rules as the labels of a task's container tell. They have no restart policy, and show no job.
func RulesOfContainer(labels map[string]string) Rules {
	// Every release has set this label. Compose's own labels would not do, because users copy them into stack files.
	if isFromCompose := labels[api.LabelOwnNames] == "true"; !isFromCompose {
		return Rules{}
	}
	return Rules{
		KeepsContainer:      true,
		BacksOff:            true,
		RunsOnWhenUnhealthy: true,
		InProject:           true,
		OwnNames:            true,
		KeepsAddresses:      true,
		KeepsLogs:           true,
		NamesVolumes:        true,
		SharesVolumes:       true,
		AdaptsOrder:         true,
		MovesGently:         true,
	}
}

// WithEndpoint returns the rules for a service that has ports or routes, or has neither. Visitors expect a compose service that has
// some to be there after a reboot, unless its file says otherwise.
func (r Rules) WithEndpoint(hasPortsOrRoutes bool, serviceLabels map[string]string) Rules {
	lacksPolicy := r.Condition == swarm.RestartPolicyConditionNone && serviceLabels[api.LabelStaysDown] != "true"
	r.OutlastsHost = hasPortsOrRoutes && lacksPolicy && r.InProject && !r.IsJob
	return r
}

func (r *Rules) setPolicy(policy *swarm.RestartPolicy) {
	policy = cmp.Or(policy, &swarm.RestartPolicy{})
	r.Condition = cmp.Or(policy.Condition, swarm.RestartPolicyConditionAny)
	r.Delay = DefaultDelay
	if policy.Delay != nil {
		r.Delay = *policy.Delay
	}
	if policy.MaxAttempts != nil {
		r.MaxAttempts = int(*policy.MaxAttempts)
	}
	if policy.Window != nil {
		r.Window = *policy.Window
	}
}

// IsFailure reports whether a run has ended in a way that its replica must not. A server must not exit, even with the code 0.
func (r Rules) IsFailure(run Run) bool { return run.IsExit() && !r.hasDoneItsWork(run) }

func (r Rules) hasDoneItsWork(run Run) bool {
	return run.Cause == Completed && (r.IsJob || r.MayComplete || r.Periodic)
}
