package problem

import "github.com/minictl/minictl/cmd/internal/api"

// OutOfMemory is a service whose processes the kernel keeps killing, whether or not their container survives that.
var OutOfMemory = declare(Services, Problem{
	Code:     "out-of-memory",
	Kind:     "replica-missing",
	Severity: api.SeverityError,
	Headline: "Service {service} keeps running out of memory",
	Meaning:  "The kernel has killed a process of one replica three times within an hour.",
	Cure:     "minictl service inspect --pretty {service}",
	Remedy:   "Raise the service's memory limit, or give its host more memory.",
	One:      "1 service runs out of memory",
	Many:     "%d services run out of memory",
})
