package logs

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"slices"
	"sync/atomic"

	"github.com/moby/moby/api/types/swarm"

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
		line := l.lineOf(s.task)
		line.Time, line.Text = s.last, s.line
		return encode(line)
	}}
	q := &query{Logs: l, o: o.LogsOptions, out: out, begun: map[string]*atomic.Pointer[object.Task]{}}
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
			q.writePast(ctx, mine)
			if !o.Follow {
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
		if t.Labels[api.LabelStack] == o.Stack && t.Status.Container != "" && (len(o.Services) == 0 || slices.Contains(o.Services, t.Name)) &&
			(o.Slot == nil || *o.Slot == t.Slot) && (o.Node == "" || o.Node == t.Node) {
			out = append(out, t)
		}
	}
	slices.SortFunc(out, object.Older)
	return out
}

// writePast writes the lines that the tasks have so far, and notes where a follower goes on.
func (q *query) writePast(ctx context.Context, tasks []*object.Task) {
	past := &query{Logs: q.Logs, o: q.o, out: q.out, begun: map[string]*atomic.Pointer[object.Task]{}}
	past.o.Follow = false
	if q.o.Tail == "all" {
		past.begin(ctx, tasks, q.o.Tail)
	} else {
		past.begin(ctx, latest(tasks), q.o.Tail)
	}

	past.wg.Wait()
	sources := slices.Clone(past.sources)
	past.merge()

	q.missing, q.resume = past.missing, map[string]string{}
	for _, s := range sources {
		q.resume[s.task.ID] = s.last
	}
	for _, t := range tasks {
		if t.Ended() {
			q.begun[t.ID] = new(atomic.Pointer[object.Task])
		}
	}
}

// latest leaves out the ended tasks whose replica has started another since. tasks are ordered oldest first.
func latest(tasks []*object.Task) (out []*object.Task) {
	type replica struct{ service, place string }
	succeeded := map[replica]bool{}

	for _, t := range slices.Backward(tasks) {
		r := replica{t.Name, t.Place()}
		if !t.Ended() || !succeeded[r] {
			out = append(out, t)
		}

		cancelled := t.State() == swarm.TaskStateShutdown && t.Status.Started.IsZero()
		succeeded[r] = succeeded[r] || object.Rank(t.State()) >= object.Rank(swarm.TaskStateStarting) && !cancelled
	}
	return out
}

// removed reports whether a stack has no service left.
func (l *Logs) removed(ctx context.Context, stack string) bool {
	services, err := object.Services(ctx, l.Store, false)
	return err == nil && !slices.ContainsFunc(services, func(s *object.Service) bool { return s.Spec.Labels[api.LabelStack] == stack })
}

// exited tells the follower of a stack how a task has ended, if its host has said so.
func (q *query) exited(t *object.Task) {
	if q.out.labelled == nil || t == nil || !t.Ended() || t.Lost {
		return
	}

	line := q.lineOf(t)
	line.Exited = &t.Status.ExitCode
	_, _ = q.out.Write(encode(line)) // fails only if the client is gone
}

func (l *Logs) lineOf(t *object.Task) api.LogLine {
	return api.LogLine{Service: t.Name, Slot: t.Slot, Host: l.Name(t.Node)}
}

func encode(line api.LogLine) []byte {
	b, _ := json.Marshal(line) // strings, bytes and numbers always encode
	return append(b, '\n')
}
