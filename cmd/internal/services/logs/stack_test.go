package logs

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cluster/store/memstore"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/runtime/wait"
)

// replica stores a task of a stack. Tasks with higher IDs are newer.
func replica(t *testing.T, s store.Store, id int, service string, slot int, node string, state swarm.TaskState) {
	t.Helper()
	stack, _, _ := strings.Cut(service, "_")
	put(t, s, fmt.Sprint(object.KeyTask, id), object.Task{
		ID: fmt.Sprint(id), Name: service, Slot: slot, Node: node, Created: time.Unix(int64(id), 0), Labels: map[string]string{api.LabelStack: stack},
	})
	put(t, s, fmt.Sprint(object.KeyStatus, id), object.Status{Node: node, State: state, Container: fmt.Sprint("c", id), ExitCode: id})
}

// readLines describes the next n lines, or all if n is negative.
func readLines(in *json.Decoder, n int) string {
	var out []string
	for line := (api.LogLine{}); len(out) != n && in.Decode(&line) == nil; line = (api.LogLine{}) {
		switch {
		case line.Missing != "":
			out = append(out, line.Missing)
		case line.Exited != nil:
			out = append(out, fmt.Sprintf("%s.%d exit %d", line.Service, line.Slot, *line.Exited))
		default:
			out = append(out, fmt.Sprintf("%s.%d %s", line.Service, line.Slot, strings.TrimSpace(string(line.Text))))
		}
	}
	return strings.Join(out, ", ")
}

func TestStackLogs(t *testing.T) {
	t.Parallel()
	s := memstore.New()
	replica(t, s, 1, "shop_web", 1, "a", swarm.TaskStateFailed)
	replica(t, s, 2, "shop_web", 1, "a", swarm.TaskStateFailed)
	replica(t, s, 3, "shop_web", 1, "a", swarm.TaskStateReady)
	replica(t, s, 4, "shop_web", 2, "b", swarm.TaskStateRunning)
	replica(t, s, 5, "shop_db", 1, "away", swarm.TaskStateRunning)
	replica(t, s, 6, "blog_web", 1, "b", swarm.TaskStateRunning)
	l := &Logs{Store: s, Name: strings.ToUpper, Members: hosts{
		"a": lines{"c1": {"1 old"}, "c2": {"3 crash"}, "c3": nil}, "b": lines{"c4": {"2 two"}, "c6": {"4 other"}},
	}}

	all, web := api.LogsOptions{Tail: "all"}, []string{"shop_web"}
	for want, o := range map[string]api.StackLogsOptions{
		"node AWAY is not available, shop_web.1 old, shop_web.2 two, shop_web.1 crash": {LogsOptions: all},

		"shop_web.2 two, shop_web.1 crash": {LogsOptions: api.LogsOptions{Tail: "1"}, Services: web},
		"shop_web.1 old, shop_web.1 crash": {LogsOptions: all, Services: web, Slot: new(1)},
		"shop_web.2 two":                   {LogsOptions: all, Node: "b"},
	} {
		var out strings.Builder
		o.Stack = "shop"
		err := l.WriteStack(t.Context(), o, &out)
		if got := readLines(json.NewDecoder(strings.NewReader(out.String())), -1); err != nil || got != want {
			t.Errorf("got %s, %v\nwant %s", got, err, want)
		}
	}
}

func TestFollowAReplicaThroughARestart(t *testing.T) {
	const first, exit, second = "shop_db.1 first", "shop_db.1 exit 143", "shop_db.1 second"
	for name, c := range map[string]struct {
		// How long the follower has to notice the stop before the next run writes, and that line before the run is reported.
		stopped, unreported time.Duration
		want                []string
	}{
		"slow":          {stopped: time.Minute, want: []string{first, exit, second}},
		"quick":         {want: []string{first, exit, second}},
		"reported late": {unreported: time.Minute, want: []string{first, second, exit}},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := memstore.New()
				defer s.Close()
				task := object.Task{ID: "1", Name: "shop_db", Slot: 1, Node: "a", Labels: map[string]string{api.LabelStack: "shop"}}
				task.Spec.ContainerSpec = &swarm.ContainerSpec{Labels: map[string]string{api.LabelOwnNames: "true"}}
				status := object.Status{Node: "a", State: swarm.TaskStateRunning, Container: "c1"}
				put(t, s, object.KeyTask+"1", task)
				put(t, s, object.KeyStatus+"1", status)
				host := &growing{written: lines{"c1": {"1 first"}}}
				l := &Logs{Store: s, Name: strings.ToUpper, Members: hosts{"a": host}}
				pass := func(d time.Duration) {
					wait.Sleep(t.Context(), d)
					synctest.Wait()
				}

				ctx, cancel := context.WithCancel(t.Context())
				var out bytes.Buffer
				var following sync.WaitGroup
				o := api.StackLogsOptions{Stack: "shop", LogsOptions: api.LogsOptions{Follow: true, Tail: "all"}}
				following.Go(func() { _ = l.WriteStack(ctx, o, &out) })
				pass(0)

				status.State, status.ExitCode, status.Time = swarm.TaskStateShutdown, 143, time.Unix(2, 0)
				put(t, s, object.KeyStatus+"1", status)
				pass(c.stopped)
				host.add("c1", "3 second")
				pass(c.unreported)
				task.Run, status.Run, status.State = 1, 1, swarm.TaskStateRunning
				put(t, s, object.KeyTask+"1", task)
				put(t, s, object.KeyStatus+"1", status)
				pass(time.Minute)

				cancel()
				following.Wait()
				got := strings.Split(readLines(json.NewDecoder(&out), -1), ", ")
				if !slices.Equal(got, c.want) {
					t.Errorf("got %q, want %q", got, c.want)
				}
			})
		})
	}
}

// growing is a host whose containers write while they are followed.
type growing struct {
	mu      sync.Mutex
	written lines
}

func (g *growing) add(container, line string) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.written[container] = append(g.written[container], line)
}

func (g *growing) TaskLogs(ctx context.Context, id string, o api.LogsOptions, w io.Writer) error {
	g.mu.Lock()
	written := maps.Clone(g.written)
	g.mu.Unlock()
	return written.TaskLogs(ctx, id, o, w)
}

// A follower has each line once, sees the services that come later, and ends with the stack.
func TestFollowAStack(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := memstore.New()
		defer s.Close()
		replica(t, s, 1, "shop_web", 1, "a", swarm.TaskStateShutdown)
		replica(t, s, 2, "shop_web", 1, "a", swarm.TaskStateRunning)
		l := &Logs{Store: s, Name: strings.ToUpper, Members: hosts{"a": lines{"c1": {"1 old"}, "c2": {"2 now"}, "c3": {"3 later"}}}}

		r, w := io.Pipe()
		o := api.StackLogsOptions{Stack: "shop", LogsOptions: api.LogsOptions{Follow: true, Tail: "all"}}
		go func() { w.CloseWithError(l.WriteStack(t.Context(), o, w)) }()

		in := json.NewDecoder(r)
		expect := func(n int, want string) {
			t.Helper()
			if got := readLines(in, n); got != want {
				t.Errorf("got %s, want %s", got, want)
			}
		}
		expect(2, "shop_web.1 old, shop_web.1 now")
		replica(t, s, 3, "shop_db", 1, "a", swarm.TaskStateRunning)
		expect(1, "shop_db.1 later")
		replica(t, s, 2, "shop_web", 1, "a", swarm.TaskStateFailed)
		expect(1, "shop_web.1 exit 2")

		var gone store.Txn
		for id := 1; id <= 3; id++ {
			gone.Then = append(gone.Then, store.Op{Key: fmt.Sprint(object.KeyTask, id), Delete: true})
		}
		if _, err := s.Txn(t.Context(), gone); err != nil {
			t.Fatal(err)
		}
		expect(-1, "")
	})
}
