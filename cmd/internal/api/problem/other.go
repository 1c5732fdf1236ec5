package problem

import "github.com/minictl/minictl/cmd/internal/api"

// Findings on the limits of what a host knows.
var (
	StatusIncomplete = declare(Other, Problem{
		Code:     "status-incomplete",
		Severity: api.SeverityError,
		Headline: "A part of the cluster's state cannot be read",
		Remedy:   "Read the daemon's log, with `journalctl -u minictl`.",
	})

	Unexplained = declare(Other, Problem{
		Code:     "unexplained",
		Severity: api.SeverityError,
		Headline: "The check {name} has failed",
		Meaning:  "Doctor has not found the cause.",
		Cure:     api.CureSeeStatus,
	})

	Elsewhere = declare(Other, Problem{
		Code:     "elsewhere",
		Severity: api.SeverityWarning,
		Headline: "These checks have passed",
		Meaning:  "What you asked doctor about works, but the cluster has another problem.",
		Cure:     "minictl doctor",
	})

	AskManager = declare(Other, Problem{
		Code:     "ask-manager",
		Severity: api.SeverityWarning,
		Headline: "Only a manager can tell",
		Meaning:  "A worker or a witness sees only a part of the cluster.",
		Remedy:   "Run doctor on a manager.",
	})

	WorkerView = declare(Other, Problem{
		Code:     "worker-view",
		Severity: api.SeverityNote,
		Headline: "This host is a worker",
		Meaning:  "It shows no services, and no other host's containers.",
		Remedy:   "Ask a manager.",
	})
)
