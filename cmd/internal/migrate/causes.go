package migrate

import (
	"cmp"
	"fmt"
	"maps"
	"strings"
)

// addCauses gives a status, and each of its exits, the code for the text of its error.
func addCauses(status jsonTree) {
	if status["down"] == "its container is paused" {
		status["paused"] = true
	}
	if status["state"] == "shutdown" && status["err"] == "its health check fails" && status["unhealthySince"] == nil {
		status["unhealthySince"] = status["time"]
	}
	for _, exit := range status.list("exits") {
		if exit["cause"] == nil {
			addExitCause(exit)
		}
	}

	switch state := status.text("state"); {
	case status["cause"] != nil:
	case status["stoppedByUser"] != nil:
		status["cause"] = "stopped-by-user"
	case state == "shutdown":
		status["cause"] = causeOfShutdown(status.text("err"))
	case state == "complete", state == "failed", state == "rejected":
		exit := finalExit(status)
		if state == "rejected" {
			exit["cause"] = "rejected"
		}
		status["cause"] = exit["cause"]
	}
	delete(status, "stoppedByUser")
}

// finalExit returns the exit with which a task has ended. It adds that to the status, where only a compose replica's used to be.
func finalExit(status jsonTree) jsonTree {
	if exit := exitOfRun(status, wholeNumber(status["run"])); exit != nil {
		return exit
	}

	exit := map[string]any{}
	for field, source := range map[string]string{"run": "run", "ready": "started", "time": "time", "code": "exitCode", "err": "err"} {
		if status[source] != nil {
			exit[field] = status[source]
		}
	}
	addExitCause(exit)
	if status["state"] == "complete" {
		exit["cause"] = "completed"
	} else if exit["cause"] == "completed" {
		exit["cause"] = "aborted"
	}

	earlier, _ := status["exits"].([]any)
	status["exits"] = append(earlier, exit)
	status["exitCount"] = wholeNumber(status["exitCount"]) + 1
	return exit
}

func exitOfRun(status jsonTree, run int) jsonTree {
	for _, exit := range status.list("exits") {
		if wholeNumber(exit["run"]) == run {
			return exit
		}
	}
	return nil
}

// addExitCause splits an exit's error into a cause and the words that follow from neither the cause nor the exit code.
func addExitCause(exit jsonTree) {
	code := wholeNumber(exit["code"])
	detail, namesCode := strings.CutPrefix(exit.text("err"), fmt.Sprintf("task: non-zero exit (%d)", code))
	detail = strings.TrimPrefix(detail, ": ")

	cause := "aborted"
	switch {
	case detail == "" && namesCode:
		cause = "crashed"
	case detail == "":
		cause = "completed"
	case detail == "out of memory":
		cause, detail = "out-of-memory", ""
	case detail == "the container was stopped":
		cause, detail = "signalled", ""
	case detail == "the container was removed":
		cause, detail = "removed", ""
	case strings.HasPrefix(detail, "dockerexec: unhealthy container"):
		cause = "unhealthy"
	case strings.HasPrefix(detail, "starting container failed"), code != 0 && !namesCode:
		cause = "start-failed"
	}

	exit["cause"], exit["err"] = cause, detail
	if detail == "" {
		delete(exit, "err")
	}
}

func causeOfShutdown(text string) string {
	causes := map[string]string{"its host went down": "host-down", "its host is leaving the cluster": "host-left"}
	return cmp.Or(causes[text], "shutdown")
}

// causeOfRestart returns the cause of the end after which the leader has permitted a run. text is that end's error.
func causeOfRestart(text string, status jsonTree, permittedRun int) string {
	exit := maps.Clone(exitOfRun(status, permittedRun-1))
	if exit == nil {
		return causeOfShutdown(text)
	}
	addExitCause(exit)
	return exit.text("cause")
}
