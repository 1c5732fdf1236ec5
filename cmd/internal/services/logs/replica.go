package logs

import (
	"bytes"
	"cmp"
	"context"
	"slices"
	"strconv"
	"sync"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/services/object"
)

// replicaKey identifies a replica, whose log is spread over its tasks.
type replicaKey struct{ service, place string }

func groupByReplica(tasks []*object.Task) map[replicaKey][]*object.Task {
	groups := map[replicaKey][]*object.Task{}
	for _, task := range tasks {
		key := replicaKey{task.Name, task.Place()}
		groups[key] = append(groups[key], task)
	}
	return groups
}

// ofRelease returns the tasks that ran a release. Of one that has not succeeded, these are only the tasks that it started.
func ofRelease(tasks []*object.Task, stack api.Stack, number int) (out []*object.Task) {
	i := slices.IndexFunc(stack.Releases, func(r api.Release) bool { return r.Number == number })
	if i < 0 {
		return nil
	}

	ids := []string{stack.Releases[i].ID()}
	if stack.Releases[i].State == api.ReleaseDeployed {
		// A replica that the release has not changed runs on from an earlier one.
		for _, earlier := range slices.Backward(stack.Releases[:i]) {
			if earlier.State == api.ReleaseDeployed {
				ids = append(ids, earlier.ID())
			}
		}
		ids = append(ids, "")
	}

	// A task may be older than the stack's history, or have no release.
	releaseOf := func(t *object.Task) string {
		if isInHistory(t, stack) {
			return t.Release
		}
		return ""
	}

	for _, group := range groupByReplica(tasks) {
		for _, id := range ids {
			matches := slices.DeleteFunc(slices.Clone(group), func(t *object.Task) bool { return releaseOf(t) != id })
			if len(matches) > 0 {
				out = append(out, matches...)
				break
			}
		}
	}
	return out
}

func isInHistory(t *object.Task, stack api.Stack) bool {
	return slices.ContainsFunc(stack.Releases, func(r api.Release) bool { return r.ID() == t.Release })
}

// beginTails requests the last lines of each replica, however many of its tasks they come from.
func (q *query) beginTails(ctx context.Context, tasks []*object.Task, lines int) {
	var counting sync.WaitGroup
	var beginning sync.Mutex // begin is not safe for concurrent use
	for _, group := range groupByReplica(tasks) {
		counting.Go(func() {
			shares := q.divideTail(ctx, group, lines)

			beginning.Lock()
			defer beginning.Unlock()
			for task, share := range shares {
				q.begin(ctx, []*object.Task{task}, strconv.Itoa(share))
			}
		})
	}
	counting.Wait()
}

// divideTail returns how many of one replica's last lines to take from each of its tasks. It counts the lines in a pass of
// its own, so that a long tail need not fit into memory.
func (q *query) divideTail(ctx context.Context, tasks []*object.Task, lines int) map[*object.Task]int {
	slices.SortFunc(tasks, compareByEnd)

	shares := map[*object.Task]int{}
	left := lines
	for i, task := range slices.Backward(tasks) {
		switch {
		case !task.Ended(): // during an update, two tasks write at once
			shares[task] = lines
		case left > 0:
			shares[task] = left
		}
		if i > 0 && left > 0 {
			left -= q.countLines(ctx, task, left)
		}
	}
	return shares
}

// compareByEnd orders tasks by the time of their end. Those that have not ended come last.
func compareByEnd(a, b *object.Task) int {
	switch {
	case a.Ended() && !b.Ended():
		return -1
	case !a.Ended() && b.Ended():
		return 1
	}
	return cmp.Or(a.Status.Time.Compare(b.Status.Time), object.Older(a, b))
}

// countLines returns the number of lines in a task's log, up to limit. Errors are reported when the log is read again.
func (q *query) countLines(ctx context.Context, task *object.Task, limit int) (count int) {
	o := q.o
	o.Tail = strconv.Itoa(limit)
	o.Timestamps = true
	log, err := q.open(ctx, task, o)
	if err != nil {
		return 0
	}
	defer log.Close()

	for count < limit {
		if err := log.next(); err != nil {
			break
		}
		if bytes.HasSuffix(log.line, []byte("\n")) { // a long line comes in parts
			count++
		}
	}
	return count
}
