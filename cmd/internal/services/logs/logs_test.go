package logs

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/minictl/minictl/cluster/network/rpc"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cluster"
	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cluster/store/memstore"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/services/object"
)

// hosts are the cluster's, each with its containers' lines.
type hosts map[string]Host

func (h hosts) Send(ctx context.Context, node cluster.NodeID, r rpc.Request) (io.ReadCloser, error) {
	host, ok := h[string(node)]
	if !ok {
		return nil, errdefs.ErrUnavailable
	}
	handlers := rpc.Handlers{Serve(host)}
	if archive, ok := host.(withArchive); ok {
		handlers = append(handlers, ServeArchive(archive.list))
	}
	return handlers.Send(ctx, node, r)
}

// lines are what containers have written, each "SECOND TEXT".
type lines map[string][]string

func (l lines) TaskLogs(_ context.Context, id string, o api.LogsOptions, w io.Writer) error {
	all, ok := l[id]
	if !ok {
		return errdefs.ErrNotFound
	}

	if tail, err := strconv.Atoi(o.Tail); err == nil {
		all = all[max(0, len(all)-tail):]
	}

	since, _ := time.Parse(time.RFC3339Nano, o.Since)
	until, _ := time.Parse(time.RFC3339Nano, o.Until)
	for _, line := range all {
		var second int
		var text string
		if _, err := fmt.Sscan(line, &second, &text); err != nil {
			return err
		}
		at := time.Unix(int64(second), 0).UTC()
		if at.Before(since) || o.Until != "" && at.After(until) {
			continue
		}
		if err := frameTo(w, 1, at.Format("2006-01-02T15:04:05.000000000Z07:00")+" "+text+"\n"); err != nil {
			return err
		}
	}
	return nil
}

func frameTo(w io.Writer, kind byte, text string) error {
	head := [headBytes]byte{kind}
	binary.BigEndian.PutUint32(head[4:], uint32(len(text)))
	_, err := w.Write(append(head[:], text...))
	return err
}

func put(t *testing.T, s store.Store, key string, v any) {
	t.Helper()
	op, err := object.Put(key, v)
	if err == nil {
		_, err = s.Txn(t.Context(), store.Txn{Then: []store.Op{op}})
	}
	if err != nil {
		t.Fatal(err)
	}
}

// run gives a service a task whose container is on a node.
func run(t *testing.T, s store.Store, id, node string) {
	t.Helper()
	put(t, s, object.KeyTask+id, object.Task{ID: id, Service: "web", Node: node, Desired: swarm.TaskStateRunning})
	if node != "" {
		put(t, s, object.KeyStatus+id, object.Status{Node: node, State: swarm.TaskStateRunning, Container: "c" + id})
	}
}

func TestLinesOfEarlierContainers(t *testing.T) {
	t.Parallel()
	s := memstore.New()
	task := object.Task{ID: "1", Service: "web", Node: "a", Desired: swarm.TaskStateRunning, Status: object.Status{
		Node: "a", State: swarm.TaskStateRunning, Container: "second", Run: 1, Renewal: object.Renewal{Run: 1},
		Earlier: []object.EarlierContainer{{ID: "first"}},
	}}
	put(t, s, object.KeyTask+"1", task)
	put(t, s, object.KeyStatus+"1", task.Status)

	l := &Logs{Store: s, Members: hosts{"a": lines{"first": {"1 crash"}, "second": {"2 again"}}}}
	for _, c := range []struct{ service, task, want string }{{"web", "", "crash\nagain\n"}, {"", "1", "crash\n"}, {"", task.DockerID(), "again\n"}} {
		var out strings.Builder
		if err := l.Write(t.Context(), c.service, c.task, api.LogsOptions{}, true, &out); err != nil || out.String() != c.want {
			t.Errorf("%+v: %q, %v", c, out.String(), err)
		}
	}
}

func TestLinesOfAllHostsInOrder(t *testing.T) {
	t.Parallel()
	s := memstore.New()
	run(t, s, "1", "a")
	run(t, s, "2", "b")
	run(t, s, "3", "b")
	run(t, s, "4", "b") // its container has gone

	l := &Logs{Store: s, Name: func(id string) string { return "host-" + id }, Members: hosts{
		"a": lines{"c1": {"1 one", "4 four"}}, "b": lines{"c2": {"2 two", "5 five"}, "c3": {"3 three"}},
	}}
	logs := func(service, task string, o api.LogsOptions) string {
		t.Helper()
		var out strings.Builder
		if err := l.Write(t.Context(), service, task, o, true, &out); err != nil {
			t.Error(err)
		}
		return out.String()
	}

	if got := logs("web", "", api.LogsOptions{}); got != "one\ntwo\nthree\nfour\nfive\n" {
		t.Errorf("a service: %q", got)
	}
	if got := logs("", "3", api.LogsOptions{Timestamps: true}); got != "1970-01-01T00:00:03.000000000Z three\n" {
		t.Errorf("one task, with times: %q", got)
	}

	run(t, s, "5", "gone")
	run(t, s, "6", "")
	got := logs("web", "", api.LogsOptions{})
	want := "warning: incomplete log stream. some logs could not be retrieved for the following reasons: node host-gone is not available, task 6 has not been scheduled\n"
	if !strings.HasPrefix(got, "one\n") || !strings.HasSuffix(got, want) {
		t.Errorf("with a host away: %q", got)
	}
}

// flaky is a host that goes away after each line.
type flaky struct{ lines }

func (f flaky) TaskLogs(ctx context.Context, id string, o api.LogsOptions, w io.Writer) error {
	r, pw := io.Pipe()
	go func() { pw.CloseWithError(f.lines.TaskLogs(ctx, id, o, pw)) }()
	defer r.Close()
	b := make([]byte, headBytes+stamp+len(" x\n"))
	if _, err := io.ReadFull(r, b); errors.Is(err, io.EOF) {
		<-ctx.Done()
		return ctx.Err()
	}
	if _, err := w.Write(b); err != nil {
		return err
	}
	return errdefs.ErrUnavailable
}

// A follower sees tasks that join the service, has each line once though a host went away and came back, and ends with the
// service.
func TestFollow(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := memstore.New()
		put(t, s, object.KeyService+"web", object.Service{ID: "web"})
		run(t, s, "1", "a")
		l := &Logs{Store: s, Members: hosts{"a": flaky{lines{"c1": {"1 a", "2 b", "3 c"}}}, "b": lines{"c2": {"9 x"}}}}
		r, w := io.Pipe()
		ended := make(chan error, 1)
		ctx, cancel := context.WithCancel(t.Context())
		go func() { ended <- l.Write(ctx, "web", "", api.LogsOptions{Follow: true}, true, w) }()

		read := func(want string) {
			t.Helper()
			b := make([]byte, len(want))
			if _, err := io.ReadFull(r, b); err != nil || string(b) != want {
				t.Errorf("%q, %v; want %q", b, err, want)
			}
		}
		read("a\nb\nc\n")
		run(t, s, "2", "b")
		read("x\n")
		cancel()
		if err := <-ended; err != nil {
			t.Error(err)
		}
		s.Close()
	})
}

// late is a host whose containers start at a given time. Until then their logs are empty.
type late struct {
	lines
	start time.Time
}

func (l late) TaskLogs(ctx context.Context, id string, o api.LogsOptions, w io.Writer) error {
	if time.Now().Before(l.start) || o.Tail == "0" {
		return nil
	}
	return l.lines.TaskLogs(ctx, id, o, w)
}

// A follower gets every line of a replica that starts after it, once, whatever --tail says.
func TestFollowAReplicaFromItsStart(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := memstore.New()
		defer s.Close()
		report := func(state swarm.TaskState) {
			put(t, s, object.KeyStatus+"1", object.Status{Node: "a", State: state, Container: "c1"})
		}
		run(t, s, "1", "a")
		report(swarm.TaskStateReady)

		l := &Logs{Store: s, Members: hosts{"a": late{lines{"c1": {"1 a", "2 b"}}, time.Now().Add(time.Minute)}}}
		time.AfterFunc(time.Second, func() { report(swarm.TaskStateStarting) })
		time.AfterFunc(2*time.Minute, func() { report(swarm.TaskStateFailed) })

		var out strings.Builder
		if err := l.Write(t.Context(), "", "1", api.LogsOptions{Follow: true, Tail: "0"}, true, &out); err != nil || out.String() != "a\nb\n" {
			t.Errorf("%q, %v", &out, err)
		}
	})
}
