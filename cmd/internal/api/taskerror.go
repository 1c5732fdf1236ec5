package api

import "regexp"

// What follows "task: non-zero exit (N): " in a task's error. The first is Swarm's text.
const (
	TaskUnhealthy   = "dockerexec: unhealthy container"
	TaskOutOfMemory = "out of memory"
)

var (
	// The exit code is only that of the stop signal. What follows a further colon is the check's output, which may be secret.
	unhealthyError   = regexp.MustCompile(`(task: non-zero exit \(\d+\): )?` + TaskUnhealthy + `(: .*)?`)
	outOfMemoryError = regexp.MustCompile(`task: non-zero exit \((\d+)\): ` + TaskOutOfMemory)
	// A replica that broke a route, or whose hook failed, was stopped by minictl too.
	routeError = regexp.MustCompile(`task: non-zero exit \(\d+\): (https?://|post_start)`)
)

// PlainTaskError rewords the tasks' errors in a text for people. The results fit into the column of service ps.
func PlainTaskError(text string) string {
	text = unhealthyError.ReplaceAllString(text, "its health check failed")
	text = routeError.ReplaceAllString(text, "$1")
	return outOfMemoryError.ReplaceAllString(text, "out of memory (exit code $1)")
}
