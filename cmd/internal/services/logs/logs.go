// Package logs merges the logs of tasks from all hosts.
//
// Each host serves its own containers (Serve). The host that the client asks merges the lines (Logs.Write): by
// timestamp, or in order of arrival when following.
package logs

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cluster"
	"github.com/minictl/minictl/cluster/network/rpc"
	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/runtime/wait"
)

// retryDelay is the pause before a follower asks again for a log that broke off before its task ended.
const retryDelay = time.Second

// Logs finds tasks in the store, and their lines on the hosts.
type Logs struct {
	Store   store.Store
	Members rpc.Sender               // any host, this one included
	Name    func(node string) string // returns a node's display name
	// LiveHosts returns the hosts whose archived logs can be read.
	LiveHosts func() []cluster.Member
}

// Write writes the logs of a service or of one task; the other ID must be empty. raw omits the stream framing, for
// tasks with a terminal. As in docker, missing logs are reported at the end, on the error stream.
func (l *Logs) Write(ctx context.Context, service, task string, o api.LogsOptions, raw bool, w io.Writer) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	tasks, err := object.TaskKeys().Watch(ctx, l.Store)
	if err != nil {
		return fmt.Errorf("find the tasks: %w", err)
	}

	out := &clientWriter{w: w, raw: raw, stamps: o.Timestamps, failed: cancel}
	q := &query{Logs: l, o: o, out: out, begun: map[string]*taskLog{}}
	view := object.NewView()
	tail := o.Tail
	for batch := range tasks {
		if _, err := view.Apply(batch); err != nil {
			return err
		}
		mine := selected(view, service, task)
		q.begin(ctx, mine, tail)
		tail = "all" // every line of a later task is new

		q.see(view)
		if !o.Follow || l.over(ctx, mine, service) {
			break
		}
	}

	if o.Follow {
		q.wg.Wait()
	} else {
		q.merge()
	}
	return q.finish()
}

// selected returns the requested tasks, oldest first. Like all in this package, they are object.DockerTasks.
func selected(v *object.View, service, task string) []*object.Task {
	var out []*object.Task
	if t := v.DockerTask(task); t != nil {
		out = append(out, t)
	}
	for _, t := range v.Tasks {
		if service != "" && t.Service == service {
			out = append(out, object.DockerTasks(t)...)
		}
	}
	slices.SortFunc(out, object.Older)
	return out
}

// over reports whether no more output can come: the task has ended, or the service and all its tasks are gone.
func (l *Logs) over(ctx context.Context, mine []*object.Task, service string) bool {
	if service == "" {
		return len(mine) == 0 || mine[0].Ended()
	}
	if len(mine) > 0 {
		return false
	}
	_, there, err := store.Get(ctx, l.Store, object.KeyService+service, false)
	return err == nil && !there
}

// query is the state of one client request.
type query struct {
	*Logs
	o      api.LogsOptions
	out    *clientWriter
	begun  map[string]*taskLog // by DockerID: the logs that have been requested
	resume map[string]string   // by DockerID: the time of the last line that the client had before it began to follow
	wg     sync.WaitGroup

	mu      sync.Mutex
	sources []*source // to be merged
	missing []string  // why lines are missing
}

// taskLog is the reading of a task's log, until the task ends. If the task runs again in the same container, another one goes on.
type taskLog struct {
	task    atomic.Pointer[object.Task] // as it is now, or as it has ended; nil if it is deleted
	hasNext atomic.Bool                 // another reading waits to go on

	done chan struct{} // closed when the reading has ended
	last string        // the time up to which the client has the lines, or ""; the reader's own until done
}

func newTaskLog(t *object.Task, last string) *taskLog {
	log := &taskLog{done: make(chan struct{}), last: last}
	log.task.Store(t)
	return log
}

// begin requests the logs of the tasks that have a container, once each. A follower requests a task's again if it runs again.
func (q *query) begin(ctx context.Context, tasks []*object.Task, tail string) {
	for _, t := range tasks {
		earlier := q.begun[t.DockerID()]
		var before *object.Task
		if earlier != nil {
			before = earlier.task.Load()
		}
		runsAgain := before != nil && before.Ended() && t.Run > before.Run

		switch {
		case earlier != nil && !runsAgain:
		case q.o.Follow && object.Rank(t.State()) < object.Rank(swarm.TaskStateStarting):
		case t.Status.Container != "":
			log := newTaskLog(t, q.resume[t.DockerID()])
			q.begun[t.DockerID()] = log
			if runsAgain {
				earlier.hasNext.Store(true)
			}
			q.wg.Go(func() {
				defer close(log.done)
				if runsAgain { // the runs share one log, and the earlier reading may have gone beyond its own
					<-earlier.done
					log.last = max(earlier.last, formatStamp(before.Status.Time))
				}
				q.fetch(ctx, t, tail, log)
			})
		case !q.o.Follow && t.Node == "":
			q.miss(fmt.Sprintf("task %s has not been scheduled", t.DockerID()))
		}
	}
}

// see tells the followers how their tasks are.
func (q *query) see(v *object.View) {
	for id, log := range q.begun {
		if before := log.task.Load(); before == nil || !before.Ended() { // begin compares a task's next run with its end
			log.task.Store(v.DockerTask(id))
		}
	}
}

// fetch reads a task's log. A follower reads until the task has ended: the log also stops while the container has yet to start,
// or to be restarted by its host.
func (q *query) fetch(ctx context.Context, t *object.Task, tail string, log *taskLog) {
	o := q.o
	o.Tail = tail
	o.Timestamps = true // needed for merging and for resuming

	for exitsShown := t.Status.ExitCount; ; {
		if log.last != "" {
			o.Since, o.Tail = after(log.last), "all"
		}
		state := log.task.Load()
		last := state == nil || state.Ended() || !q.o.Follow
		if state != nil && state.Ended() && state.Rules().KeepsContainer {
			o.Follow = false // the container may already run again, and another fetch reads that
			if log.hasNext.Load() {
				o.Until = cmp.Or(o.Until, formatStamp(state.Status.Time)) // later lines belong after this run's exit
			}
		}
		if !last && state.Status.ExitCount > exitsShown {
			exitsShown = state.Status.ExitCount
			exit, _ := state.Life().LastExit()
			q.showExit(state, exit.ExitCode)
		}

		s, err := q.open(ctx, t, o)
		if err == nil && !q.o.Follow {
			q.mu.Lock()
			defer q.mu.Unlock()
			q.sources = append(q.sources, s)
			return
		}
		if err == nil {
			err = q.out.follow(s)
			s.Close()
			log.last = cmp.Or(s.last, log.last)
		}

		switch {
		case errors.Is(err, io.EOF) && !last:
		case errors.Is(err, io.EOF) || errdefs.IsNotFound(err) || ctx.Err() != nil: // complete, or the container was removed
			if q.o.Follow {
				q.exited(state)
			}
			return
		case !q.o.Follow || !errdefs.IsUnavailable(err):
			q.miss(q.why(t.Node, err))
			return
		case q.out.labelled != nil:
			q.miss(q.why(t.Node, err))
			if last { // nothing says that its host will be back
				return
			}
		}
		if !wait.Sleep(ctx, retryDelay) {
			return
		}
	}
}

func (q *query) open(ctx context.Context, t *object.Task, o api.LogsOptions) (*source, error) {
	r, err := stream.Open(ctx, q.Members, cluster.NodeID(t.Node), request{t.Status.Container, o})
	if err != nil {
		return nil, err
	}
	return &source{ReadCloser: r, in: bufio.NewReaderSize(r, buffer), task: t}, nil
}

func (q *query) why(node string, err error) string {
	name := q.Name(node)
	if errdefs.IsUnavailable(err) {
		return fmt.Sprintf("node %s is not available", name)
	}
	return fmt.Sprintf("node %s: %v", name, err)
}

func (q *query) miss(why string) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if slices.Contains(q.missing, why) {
		return
	}

	q.missing = append(q.missing, why)
	if q.out.labelled != nil {
		_, _ = q.out.Write(encode(api.LogLine{Missing: why})) // fails only if the client is gone
	}
}

// merge writes the lines of all sources in timestamp order.
func (q *query) merge() {
	q.wg.Wait()
	ended := func(s *source, err error) bool {
		if err != nil && !errors.Is(err, io.EOF) && !errdefs.IsNotFound(err) {
			q.miss(q.why(s.task.Node, err))
		}
		if err != nil {
			s.Close()
		}
		return err != nil
	}

	left := slices.DeleteFunc(q.sources, func(s *source) bool { return ended(s, s.next()) })
	slices.SortFunc(left, func(a, b *source) int { return cmp.Compare(a.task.DockerID(), b.task.DockerID()) })
	out := bufio.NewWriterSize(q.out, buffer)
	for len(left) > 0 {
		first := slices.MinFunc(left, func(a, b *source) int { return strings.Compare(a.last, b.last) })
		line := q.out.format(first)
		if len(line) > out.Available() { // only whole lines go out, since a notice may come between them
			_ = out.Flush() // the next Write has its error
		}
		if _, err := out.Write(line); err != nil {
			break
		}
		if ended(first, first.next()) {
			left = slices.DeleteFunc(left, func(s *source) bool { return s == first })
		}
	}

	for _, s := range left {
		s.Close()
	}
	_ = out.Flush() // fails only if the client is gone
}

// finish reports the missing logs.
func (q *query) finish() error {
	if len(q.missing) == 0 {
		return nil
	}
	slices.Sort(q.missing)
	return q.out.fault("Error grabbing logs: rpc error: code = Unknown desc = warning: incomplete log stream. " +
		"some logs could not be retrieved for the following reasons: " + strings.Join(q.missing, ", ") + "\n")
}
