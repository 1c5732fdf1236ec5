package problem

import "github.com/minictl/minictl/cmd/internal/api"

// OutOfMemory is a service whose processes the kernel keeps killing, whether or not their container survives that.
var OutOfMemory = declare(Services, Problem{
	Code:     "out-of-memory",
	Severity: api.SeverityError,
	Headline: "Service {service} keeps running out of memory",
	Meaning:  "The kernel has killed a process of one replica three times within an hour.",
	Cure:     "minictl service inspect --pretty {service}",
	Remedy:   "Raise the service's memory limit, or give its host more memory.",
	One:      "1 service runs out of memory",
	Many:     "%d services run out of memory",
})

// HostOutOfMemory is a host on which the kernel has killed a process that had no limit of its own to exceed.
var HostOutOfMemory = declare(Hosts, Problem{
	Code:     "host-out-of-memory",
	Severity: api.SeverityWarning,
	Headline: "{host} has run out of memory",
	Meaning:  "Within the last hour, the kernel has killed a process of a replica that has no memory limit.",
	Cure:     "minictl stats",
	Remedy:   "Limit the memory of the service that grows, or give the host more.",
	One:      "1 host ran out of memory",
	Many:     "%d hosts ran out of memory",
})

// StackOutOfMemory is a stack whose containers have together reached its memory limit on a host.
var StackOutOfMemory = declare(Services, Problem{
	Code:     "stack-out-of-memory",
	Severity: api.SeverityWarning,
	Headline: "Stack {stack} has reached its memory limit",
	Meaning:  "Within the last hour, the kernel has killed a process of a replica to keep the stack within its limit.",
	Cure:     "minictl stack limit {stack}",
	Remedy:   "Raise the stack's limit, or limit the memory of its service that grows.",
	One:      "1 stack reached its memory limit",
	Many:     "%d stacks reached their memory limits",
})
