package migrate

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"time"
)

// addCausesAndAttempts gives tasks and their statuses the codes and counts by which hosts and leaders now apply a restart policy.
// Before protocol 8 an end had only a text, and the attempts were counted from a replica's history or from its container.
func addCausesAndAttempts(ctx context.Context, c Cluster) error {
	tasks, err := readTrees(ctx, c.Store, "task/")
	if err != nil {
		return err
	}
	statuses, err := readTrees(ctx, c.Store, "task-status/")
	if err != nil {
		return err
	}

	announceChangingAddresses(c, tasks, statuses)

	err = editTrees(ctx, c.Store, "task/", func(task jsonTree) {
		status := statuses[task.text("id")]
		if why := task.text("revivedAfter"); why != "" {
			task["restartCause"] = causeOfRestart(why, status, wholeNumber(task["run"]))
			delete(task, "revivedAfter")
		}
		if ends := countedEnds(task, status, tasks, statuses); len(ends) > 0 && task["attempts"] == nil {
			task["attempts"] = attemptsAfter(ends)
		}
	})
	if err != nil {
		return err
	}

	permittedRuns := map[string]int{} // by container
	for id, task := range tasks {
		if container := statuses[id].text("container"); container != "" {
			permittedRuns[container] = wholeNumber(task["run"])
		}
	}
	return editTrees(ctx, c.Store, "task-status/", func(status jsonTree) {
		countRestarts(status, permittedRuns[status.text("container")])
		addCauses(status)
	})
}

// announceChangingAddresses names the compose replicas with data whose container is from before such replicas kept their addresses.
// Only a new container can ask for an address, and an upgrade must not restart a database.
func announceChangingAddresses(c Cluster, tasks, statuses map[string]jsonTree) {
	var names []string
	for id, task := range tasks {
		isDeployed := task.at("spec", "ContainerSpec", "Labels").text("io.minictl.own-names") == "true" && task["iteration"] == nil
		runsOnData := task["desired"] == "running" && len(task.at("volumes")) > 0
		lacksAddresses := task["lasting"] == nil && len(statuses[id].list("networks")) > 0 && task["addresses"] == nil
		if isDeployed && runsOnData && lacksAddresses {
			names = append(names, task.text("name"))
		}
	}
	if len(names) > 0 {
		slices.Sort(names)
		c.Notify(fmt.Sprintf("The containers of %s may get other addresses when they restart. A replica with data of its own keeps its "+
			"address once its container is replaced, as by minictl compose up -d --force-recreate.", commaList(slices.Compact(names))))
	}
}

// countedEnds returns the times of the ends that count against a task's MaxAttempts at its start.
func countedEnds(task, status jsonTree, tasks, statuses map[string]jsonTree) (ends []string) {
	limit := wholeNumber(task.at("spec", "RestartPolicy")["MaxAttempts"])
	if limit == 0 {
		return nil
	}
	if task["lasting"] != nil { // its host has counted all but the starts that have failed
		count := wholeNumber(task["shortRuns"])
		if status["exhausted"] != nil {
			count = limit
		}
		return repeatedTime(status, count)
	}

	for id, other := range tasks {
		isSameReplica := other["service"] == task["service"] && other["slot"] == task["slot"] && (task["slot"] != nil || other["node"] == task["node"])
		state := statuses[id].text("state")
		hasExited := state == "failed" || state == "complete" || state == "rejected"
		isSameIteration := other.at("iteration")["Index"] == task.at("iteration")["Index"]
		if isSameReplica && isSameIteration && other["version"] == task["version"] && hasExited && createdAt(other).Before(createdAt(task)) {
			ends = append(ends, statuses[id].text("time"))
		}
	}
	return ends
}

// countRestarts gives a status its attempts. permittedRun is the last run that the leader has begun, with which the container's count
// started over.
func countRestarts(status jsonTree, permittedRun int) {
	// The last exit of a task that has ended is no restart yet.
	restarts := min(wholeNumber(status["exitCount"]), wholeNumber(status["run"])-permittedRun)
	if restarts > 0 && status["attempts"] == nil && status["cause"] == nil && status["stoppedByUser"] == nil {
		status["attempts"] = map[string]any{"count": restarts}
		if status["exhausted"] != nil {
			status["attempts"] = attemptsAfter(repeatedTime(status, restarts))
		}
	}
	delete(status, "exhausted")
}

func attemptsAfter(ends []string) map[string]any {
	return map[string]any{"count": len(ends), "recent": slices.Sorted(slices.Values(ends))}
}

// repeatedTime stands in for ends whose times were not stored.
func repeatedTime(status jsonTree, count int) []string {
	return slices.Repeat([]string{cmp.Or(status.text("time"), time.Time{}.Format(time.RFC3339))}, count)
}

func wholeNumber(value any) int {
	text, _ := value.(json.Number)
	number, _ := text.Int64() // 0 if it is missing
	return int(max(number, 0))
}

func createdAt(task jsonTree) time.Time {
	created, _ := time.Parse(time.RFC3339Nano, task.text("created")) // zero if it is missing
	return created
}
