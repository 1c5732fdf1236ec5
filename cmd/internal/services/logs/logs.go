// Package logs gathers what the containers of services' tasks have written, whatever host they run on.
//
// Each host answers for its own containers (Serve); the one that a client asks puts the lines together (Logs.Write): in the
// order of their times, or, while they are followed, as they come.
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
	"time"

	"github.com/containerd/errdefs"

	"github.com/minictl/minictl/cluster"
	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/services/object"
)

// again is when a host that went away while its lines were followed is asked again.
const again = time.Second

// Members asks any host of the cluster, this one included, for a stream.
type Members interface {
	Stream(ctx context.Context, node cluster.NodeID, name string, request any) (io.ReadCloser, error)
}

// Logs finds tasks in the store, and their lines on the hosts.
type Logs struct {
	Store   store.Store
	Members Members
	Name    func(node string) string // what people call a host
}

// Write gives the lines of all tasks of a service, or of one task; the other ID is empty. raw leaves out the frames that tell
// stdout from stderr, for tasks with a terminal. What could not be had is said at the end, in docker's words, as an error of
// the stream.
func (l *Logs) Write(ctx context.Context, service, task string, o api.LogsOptions, raw bool, w io.Writer) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	tasks, err := l.Store.Watch(ctx, object.PrefixTasks)
	if err != nil {
		return fmt.Errorf("find the tasks: %w", err)
	}

	g := &gathering{Logs: l, o: o, begun: map[string]bool{}, out: &joined{w: w, raw: raw, stamps: o.Timestamps, failed: cancel}}
	view := object.NewView()
	for batch := range tasks {
		if _, err := view.Apply(batch); err != nil {
			return err
		}
		mine := selected(view, service, task)
		g.begin(ctx, mine)
		if !o.Follow || l.over(ctx, mine, service) {
			break
		}
	}

	if o.Follow {
		g.wg.Wait()
	} else {
		g.inOrder()
	}
	return g.finish()
}

// selected are a service's tasks, or the one that is asked for, the oldest first.
func selected(v *object.View, service, task string) []*object.Task {
	var out []*object.Task
	for _, t := range v.Tasks {
		if t.ID == task || service != "" && t.Service == service {
			out = append(out, t)
		}
	}
	slices.SortFunc(out, func(a, b *object.Task) int { return cmp.Or(a.Created.Compare(b.Created), cmp.Compare(a.ID, b.ID)) })
	return out
}

// over reports whether nobody will write any more: the one task has ended, or the service has gone with all of its own.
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

// gathering is one client's question.
type gathering struct {
	*Logs
	o     api.LogsOptions
	out   *joined
	begun map[string]bool // tasks whose hosts have been asked
	wg    sync.WaitGroup

	mu      sync.Mutex
	sources []*source // to be put in order
	missing []string  // why lines are missing
}

// begin asks the hosts of tasks that have containers and have not been asked for.
func (g *gathering) begin(ctx context.Context, tasks []*object.Task) {
	for _, t := range tasks {
		switch {
		case g.begun[t.ID]:
		case t.Status.Container != "":
			g.begun[t.ID] = true
			g.wg.Go(func() { g.ask(ctx, t) })
		case !g.o.Follow && t.Node == "":
			g.miss(fmt.Sprintf("task %s has not been scheduled", t.ID))
		}
	}
}

func (g *gathering) ask(ctx context.Context, t *object.Task) {
	o := g.o
	o.Timestamps = true // by which lines are put in order, and a follower knows where it was
	for {
		s, err := g.open(ctx, t, o)
		if err == nil && !g.o.Follow {
			g.mu.Lock()
			defer g.mu.Unlock()
			g.sources = append(g.sources, s)
			return
		}
		if err == nil {
			err = g.out.follow(s)
			s.Close()
			if s.last != "" {
				o.Since, o.Tail = after(s.last), "all"
			}
		}

		switch {
		case errors.Is(err, io.EOF) || errdefs.IsNotFound(err) || ctx.Err() != nil: // all told, or forgotten with its container
			return
		case !g.o.Follow || !errdefs.IsUnavailable(err):
			g.miss(g.why(t, err))
			return
		}
		select {
		case <-time.After(again):
		case <-ctx.Done():
			return
		}
	}
}

func (g *gathering) open(ctx context.Context, t *object.Task, o api.LogsOptions) (*source, error) {
	r, err := g.Members.Stream(ctx, cluster.NodeID(t.Node), Stream, request{t.Status.Container, o})
	if err != nil {
		return nil, err
	}
	return &source{ReadCloser: r, in: bufio.NewReaderSize(r, buffer), task: t}, nil
}

func (g *gathering) why(t *object.Task, err error) string {
	name := g.Name(t.Node)
	if errdefs.IsUnavailable(err) {
		return fmt.Sprintf("node %s is not available", name)
	}
	return fmt.Sprintf("node %s: %v", name, err)
}

func (g *gathering) miss(why string) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if !slices.Contains(g.missing, why) {
		g.missing = append(g.missing, why)
	}
}

// inOrder writes the lines of all tasks by their times.
func (g *gathering) inOrder() {
	g.wg.Wait()
	ended := func(s *source, err error) bool {
		if err != nil && !errors.Is(err, io.EOF) && !errdefs.IsNotFound(err) {
			g.miss(g.why(s.task, err))
		}
		if err != nil {
			s.Close()
		}
		return err != nil
	}
	left := slices.DeleteFunc(g.sources, func(s *source) bool { return ended(s, s.next()) })
	slices.SortFunc(left, func(a, b *source) int { return cmp.Compare(a.task.ID, b.task.ID) })
	out := bufio.NewWriterSize(g.out, buffer)
	for len(left) > 0 {
		first := slices.MinFunc(left, func(a, b *source) int { return strings.Compare(a.last, b.last) })
		if _, err := out.Write(g.out.form(first)); err != nil {
			break
		}
		if ended(first, first.next()) {
			left = slices.DeleteFunc(left, func(s *source) bool { return s == first })
		}
	}

	for _, s := range left {
		s.Close()
	}
	_ = out.Flush() // the client has gone, or it has all
}

// finish tells what is missing.
func (g *gathering) finish() error {
	if len(g.missing) == 0 {
		return nil
	}
	slices.Sort(g.missing)
	return g.out.fault("Error grabbing logs: rpc error: code = Unknown desc = warning: incomplete log stream. " +
		"some logs could not be retrieved for the following reasons: " + strings.Join(g.missing, ", ") + "\n")
}
