package logs

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"slices"
	"strconv"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/services/object"
)

// WriteStack writes the logs of a stack's services as api.LogLines: those so far by their time, and then to a follower each as it
// comes, until the stack is gone.
func (l *Logs) WriteStack(ctx context.Context, o api.StackLogsOptions, w io.Writer) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	batches, err := object.TaskKeys().Watch(ctx, l.Store)
	if err != nil {
		return fmt.Errorf("find the tasks: %w", err)
	}

	out := &clientWriter{w: w, failed: cancel, labelled: func(s *source) []byte {
		if s.origin == nil {
			s.origin = new(l.lineOf(s.task))
		}
		line := *s.origin
		line.Time, line.Text = s.last, s.line
		return encode(line)
	}}
	q := &query{Logs: l, o: o.LogsOptions, out: out, begun: map[string]*taskLog{}}
	defer q.wg.Wait()

	view := object.NewView()
	tail, first := o.Tail, true
	for batch := range batches {
		if _, err := view.Apply(batch); err != nil {
			cancel()
			return err
		}

		mine := ofStack(view, o)
		if first {
			q.writePast(ctx, q.withHistory(ctx, mine, view, o))
			if !o.Follow || o.Release != nil {
				break
			}
		}
		q.begin(ctx, mine, tail)
		tail, first = "all", false

		q.see(view)
		if len(mine) == 0 && l.removed(ctx, o.Stack) {
			break
		}
	}
	return nil
}

// ofStack returns the requested tasks that have a container, oldest first.
func ofStack(v *object.View, o api.StackLogsOptions) (out []*object.Task) {
	for _, t := range v.Tasks {
		if isRequested(t, o) {
			out = append(out, object.DockerTasks(t)...)
		}
	}
	out = slices.DeleteFunc(out, func(t *object.Task) bool { return t.Status.Container == "" })
	slices.SortFunc(out, object.Older)
	return out
}

func isRequested(t *object.Task, o api.StackLogsOptions) bool {
	isOfService := len(o.Services) == 0 || slices.Contains(o.Services, t.Name)
	isOfReplica := (o.Slot == nil || *o.Slot == t.Slot) && (o.Node == "" || o.Node == t.Node)
	return t.Labels[api.LabelStack] == o.Stack && isOfService && isOfReplica
}

// withHistory adds the archived logs to the stored tasks, and narrows them to the requested release.
func (q *query) withHistory(ctx context.Context, stored []*object.Task, view *object.View, o api.StackLogsOptions) []*object.Task {
	stack := object.LocalStack(ctx, q.Store, o.Stack)
	tasks := slices.Concat(stored, q.archived(ctx, view, stack, o))
	if o.Release == nil {
		return tasks
	}

	tasks = ofRelease(tasks, stack, *o.Release)
	if len(tasks) == 0 {
		q.miss(fmt.Sprintf("no live host has such a log of release %d", *o.Release))
	}
	return tasks
}

// writePast writes the lines that the tasks have so far, and notes where a follower goes on.
func (q *query) writePast(ctx context.Context, tasks []*object.Task) {
	past := &query{Logs: q.Logs, o: q.o, out: q.out, begun: map[string]*taskLog{}}
	past.o.Follow = false
	past.missing = q.missing
	if lines, err := strconv.Atoi(q.o.Tail); err == nil && lines >= 0 {
		past.beginTails(ctx, tasks, lines)
	} else {
		past.begin(ctx, tasks, q.o.Tail)
	}

	past.wg.Wait()
	sources := slices.Clone(past.sources)
	past.merge()

	q.missing, q.resume = past.missing, map[string]string{}
	for _, s := range sources {
		q.resume[s.task.DockerID()] = s.last
	}
	for _, t := range tasks {
		if t.Ended() {
			log := newTaskLog(t, q.resume[t.DockerID()])
			close(log.done)
			q.begun[t.DockerID()] = log
		}
	}
}

// removed reports whether a stack has no service left.
func (l *Logs) removed(ctx context.Context, stack string) bool {
	services, err := object.Services(ctx, l.Store, false)
	return err == nil && !slices.ContainsFunc(services, func(s *object.Service) bool { return s.Spec.Labels[api.LabelStack] == stack })
}

// exited tells the follower of a stack how a task has ended, if its host has said so.
func (q *query) exited(t *object.Task) {
	if t != nil && t.Ended() && !t.Lost {
		q.showExit(t, t.Status.ExitCode)
	}
}

// showExit tells the follower of a stack that a task's container has exited.
func (q *query) showExit(t *object.Task, code int) {
	if q.out.labelled == nil {
		return
	}

	line := q.lineOf(t)
	line.Exited = &code
	_, _ = q.out.Write(encode(line)) // fails only if the client is gone
}

func (l *Logs) lineOf(t *object.Task) api.LogLine {
	return api.LogLine{Service: t.Name, Slot: t.Slot, Host: l.Name(t.Node)}
}

func encode(line api.LogLine) []byte {
	b, _ := json.Marshal(line) // strings, bytes and numbers always encode
	return append(b, '\n')
}
