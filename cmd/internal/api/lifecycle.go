package api

import (
	"fmt"
	"time"
)

// The labels in this file are a compose service's, not its containers', so that changing them replaces no replica.

// LabelRestartUnhealthy on a compose service says how long a replica that has been healthy may be unhealthy before it is
// restarted: a duration, or RestartNever. It counts only with a restart policy of "any". Without the label,
// DefaultRestartUnhealthy applies.
const LabelRestartUnhealthy = "io.minictl.restart-unhealthy"

// LabelStaysDown is "true" on a compose service with ports or routes whose file forbids restarts. Without the label, such a service
// comes back after its host's reboot or loss, although it has no restart policy.
const LabelStaysDown = "io.minictl.stays-down"

// KeyRestartUnhealthy on a service in a compose file stands for LabelRestartUnhealthy.
const KeyRestartUnhealthy = "x-restart-unhealthy"

const (
	// RestartNever is the value of LabelRestartUnhealthy that turns such restarts off.
	RestartNever = "never"
	// DefaultRestartUnhealthy is what a deploy sets unless the file says otherwise. It outlasts a database's restart or failover.
	DefaultRestartUnhealthy = 5 * time.Minute
)

// ParseRestartUnhealthy reads a value of LabelRestartUnhealthy.
func ParseRestartUnhealthy(text string) (after time.Duration, restarts bool, err error) {
	if text == RestartNever {
		return 0, false, nil
	}
	after, err = time.ParseDuration(text)
	if err != nil || after < 0 {
		return 0, false, fmt.Errorf("invalid time %q: use a duration such as 10m, 0 for at once, or %s", text, RestartNever)
	}
	return after, true, nil
}

// LabelDefaultOrder on a compose service is "true" if its file leaves the order of updates to minictl, and otherwise "false".
// With "true", a single replica that listens on no port stops before its successor starts, although the spec says start-first.
const LabelDefaultOrder = "io.minictl.default-order"

// LabelSwitchRoutes on a service is "true" if an update switches its routes to the new replicas at once, and "false" if visitors
// reach old and new replicas side by side. minictl's commands set it unless the user gives a parallelism or a delay. Without the label,
// only a service that has no update settings at all switches at once. A compose service without routes starts its new replicas
// together if the label is "true".
const LabelSwitchRoutes = "io.minictl.switch-routes"
