package problem

import "github.com/minictl/minictl/cmd/internal/api"

// Problems of services, jobs and stacks.
var (
	ServiceLost = declare(Services, Problem{
		Code:        "service-lost",
		Severity:    api.SeverityError,
		Headline:    "Service {service} has stopped with its host",
		Meaning:     "All of its replicas were on hosts that are down.",
		Cure:        "minictl service ps --no-trunc {service}",
		Remedy:      "Bring the host back. If it is gone for good, restore the service's volumes on another.",
		One:         "1 service lacks replicas",
		Many:        "%d services lack replicas",
		ExplainedBy: []Cause{{HostDown, DownHost}, {MissedSwitch, DownHost}},
	})

	ReplicaLost = declare(Services, Problem{
		Code:        "replica-lost",
		Severity:    api.SeverityError,
		Headline:    "Service {service} has lost replicas with a host",
		Meaning:     "Its other replicas serve.",
		Cure:        "minictl service ps --no-trunc {service}",
		One:         "1 service lacks replicas",
		Many:        "%d services lack replicas",
		ExplainedBy: []Cause{{HostDown, DownHost}, {MissedSwitch, DownHost}},
	})

	ReplicaMissing = declare(Services, Problem{
		Code:        "replica-missing",
		Severity:    api.SeverityError,
		Headline:    "Service {service} lacks replicas",
		Meaning:     "A replica has failed, finds no host, or is not ready yet.",
		Cure:        "minictl service ps --no-trunc {service}",
		One:         "1 service lacks replicas",
		Many:        "%d services lack replicas",
		ExplainedBy: lostDependency,
	})

	ReplicaStopped = declare(Services, Problem{
		Code:     "replica-stopped",
		Severity: api.SeverityError,
		Headline: "Service {service} has a stopped replica",
		Meaning:  "A user has stopped its container, so it stays stopped. The alert waits half an hour, as for a nightly backup.",
		Remedy:   "Start the container, or the service with `minictl compose start`.",
		One:      "1 service has a stopped replica",
		Many:     "%d services have stopped replicas",
	})

	ReplicaUnhealthy = declare(Services, Problem{
		Code:     "replica-unhealthy",
		Severity: api.SeverityError,
		Headline: "Service {service} is unhealthy",
		Meaning: "A replica runs on, but fails its health check. It gets requests only if no other is healthy. " +
			"Its restart policy and x-restart-unhealthy decide whether it is restarted.",
		Cure:        "minictl service logs --tail 50 {service}",
		One:         "1 service is unhealthy",
		Many:        "%d services are unhealthy",
		ExplainedBy: absentDependency,
	})

	RouteUnanswered = declare(Services, Problem{
		Code:        "route-unanswered",
		Severity:    api.SeverityError,
		Headline:    "Service {service} does not answer all of its routes",
		Meaning:     "A replica does not listen on a route's port.",
		Cure:        "minictl service ps --no-trunc {service}",
		One:         "1 service lacks replicas",
		Many:        "%d services lack replicas",
		ExplainedBy: lostDependency,
	})

	ServiceDropped = declare(Services, Problem{
		Code:     "service-dropped",
		Severity: api.SeverityWarning,
		Headline: "A rejoin has stopped service {service}",
		Meaning:  "A worker ran it, and the cluster lacks it.",
		Remedy:   "Deploy it again, or run `minictl cluster rejoin --dismiss` on that worker.",
		One:      "1 service was stopped by a rejoin",
		Many:     "%d services were stopped by a rejoin",
	})

	CrashLoop = declare(Services, Problem{
		Code:        "crash-loop",
		Severity:    api.SeverityError,
		Headline:    "Service {service} keeps failing",
		Cure:        "minictl service ps --no-trunc {service}",
		One:         "1 service keeps failing",
		Many:        "%d services keep failing",
		ExplainedBy: absentDependency,
	})

	ReplicaExited = declare(Services, Problem{
		Code:     "replica-exited",
		Severity: api.SeverityNote,
		Headline: "Replica {name} has exited",
		Meaning:  "Nobody had asked for that. It is only in the history, and sends no alert.",
		Remedy:   "Read its last lines in `minictl cluster status --history`.",
	})

	UpdateStalled = declare(Services, Problem{
		Code:        "update-stalled",
		Severity:    api.SeverityWarning,
		Headline:    "The update of service {service} has stalled",
		Cure:        "minictl service ps --no-trunc {service}",
		One:         "1 update stalled",
		Many:        "%d updates stalled",
		ExplainedBy: lostDependency,
	})

	JobFailed = declare(Services, Problem{
		Code:        "job-failed",
		Severity:    api.SeverityError,
		Headline:    "The last run of job {service} has failed",
		Cure:        "minictl service trigger {service}",
		One:         "1 job has failed",
		Many:        "%d jobs have failed",
		ExplainedBy: lostDependency,
	})

	JobLate = declare(Services, Problem{
		Code:        "job-held-up",
		Severity:    api.SeverityError,
		Headline:    "Job {service} is held up",
		Meaning:     "Its run does not begin, or does not end.",
		Cure:        "minictl service ps --no-trunc {service}",
		One:         "1 job is held up",
		Many:        "%d jobs are held up",
		ExplainedBy: LostHostOrLeader,
	})

	ReleaseFailed = declare(Services, Problem{
		Code:     "release-failed",
		Severity: api.SeverityNote,
		Headline: "The last release of stack {stack} has failed",
		Meaning:  "What it has broken is reported by itself.",
		Cure:     "minictl stack history {stack}",
	})
)

// lostDependency explains a service that fails while another of its stack, such as its database, is down with a host.
var lostDependency = []Cause{{ServiceLost, SameStack}}

// absentDependency also covers the time for which a user has stopped the database.
var absentDependency = []Cause{{ServiceLost, SameStack}, {ReplicaStopped, SameStack}}

// ServiceFailures explains the errors that an application's visitors get.
var ServiceFailures = []Cause{
	{ServiceLost, SameStack},
	{OutOfMemory, SameStack},
	{CrashLoop, SameStack},
	{ReplicaMissing, SameStack},
	{ReplicaStopped, SameStack},
	{ReplicaUnhealthy, SameStack},
	{ReplicaLost, SameService},
	{RouteUnanswered, SameService},
}
