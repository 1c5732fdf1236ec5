// Package startgc spares a short command the garbage collection that initializing the daemon's packages triggers, which
// is a sixth of its CPU time. That happens before main, so only the environment can prevent it.
package startgc

import (
	"os"
	"slices"
	"strings"
)

// marker says that GOGC was set by Delay, not by the user.
const marker = "MINICTL_SET_GOGC"

// Delay returns env for a program that collects garbage later, unless env sets GOGC.
func Delay(env []string) []string {
	if slices.ContainsFunc(env, func(v string) bool { return strings.HasPrefix(v, "GOGC=") }) {
		return env
	}
	return append(env, "GOGC=400", marker+"=1")
}

// RestoreEnv removes what Delay added, so that it does not reach a service through a stack file or --env.
func RestoreEnv() {
	if os.Getenv(marker) != "" {
		_ = os.Unsetenv("GOGC")
		_ = os.Unsetenv(marker)
	}
}
