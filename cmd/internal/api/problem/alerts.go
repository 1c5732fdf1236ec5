package problem

import "github.com/minictl/minictl/cmd/internal/api"

// The problems of alerts.
var (
	AlertFailing = declare(Other, Problem{
		Code:     "alert-failing",
		Severity: api.SeverityWarning,
		Headline: "Alert {alert} cannot be delivered",
		Cure:     "minictl alert test {alert}",
		Meaning:  "Three attempts in a row have failed, or a test has.",
		Remedy:   "Repair the receiver, or remove the alert and add it with the right URL.",
		One:      "1 alert cannot be delivered",
		Many:     "%d alerts cannot be delivered",
	})

	AlertsSilenced = declare(Other, Problem{
		Code:     "alerts-silenced",
		Severity: api.SeverityNote,
		Headline: "Alerts are silenced",
		Cure:     "minictl alert silence 0",
	})
)
