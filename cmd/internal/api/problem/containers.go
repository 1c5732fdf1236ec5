package problem

import "github.com/minictl/minictl/cmd/internal/api"

// Problems of single containers.
var (
	ContainerUnhealthy = declare(Containers, Problem{
		Code:        "container-unhealthy",
		Severity:    api.SeverityError,
		Headline:    "Container {name} is unhealthy",
		Meaning:     "Its health check fails.",
		Remedy:      "Read its log.",
		One:         "1 container unhealthy",
		Many:        "%d containers unhealthy",
		ExplainedBy: ownServiceFailures,
	})

	ContainerRestarting = declare(Containers, Problem{
		Code:        "container-restarting",
		Severity:    api.SeverityError,
		Headline:    "Container {name} keeps restarting",
		Remedy:      "Read its log.",
		One:         "1 container restarting",
		Many:        "%d containers restarting",
		ExplainedBy: ownServiceFailures,
	})

	DuplicateName = declare(Containers, Problem{
		Code:     "duplicate-name",
		Severity: api.SeverityNote,
		Headline: "Several containers have the name {name}",
		Meaning:  "Names are unique only per host, so this one resolves to all of them.",
		Remedy:   "Rename one, unless that is intended.",
	})
)

// ownServiceFailures explains the state of a replica's container.
var ownServiceFailures = []Cause{{OutOfMemory, SameService}, {CrashLoop, SameService}, {ReplicaMissing, SameService}, {ServiceLost, SameStack}}
