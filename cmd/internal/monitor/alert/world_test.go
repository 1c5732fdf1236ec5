package alert

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/minictl/minictl/cluster/data/keyring"
	"github.com/minictl/minictl/cluster/data/machine"
	"github.com/minictl/minictl/cluster/data/node"
	"github.com/minictl/minictl/cluster/network/rpc"
	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cluster/store/memstore"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/problem"
	"github.com/minictl/minictl/cmd/internal/monitor/alert/channel"
	"github.com/minictl/minictl/cmd/internal/monitor/alert/plan"
	"github.com/minictl/minictl/runtime/wait"
)

const secretURL = "https://receiver.invalid/SECRET"

// world is a cluster of managers in virtual time, with the alert ops and its receiver.
type world struct {
	t     *testing.T
	dir   string
	store store.Store
	key   keyring.Key
	names []string

	mu       sync.Mutex
	hosts    map[string]*host
	roles    map[string]node.Role
	isolated string   // the host that reaches no other
	offline  []string // the hosts that do not reach the receiver
	problems []plan.Problem
	received []api.AlertMessage
	beats    int
	refusal  error // what the receivers answer
	calls    int
}

// host is one run of a daemon. It is its own Cluster, Sealer and rpc.Sender.
type host struct {
	*Alerts
	w    *world
	name string
	isUp bool
	end  func()
}

func simulate(t *testing.T, managers int, test func(*world)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		w := &world{t: t, dir: t.TempDir(), store: memstore.New(), key: keyring.NewKey(), hosts: map[string]*host{}, roles: map[string]node.Role{}}
		for i := range managers {
			w.names = append(w.names, fmt.Sprint("h", i+1))
		}
		for _, name := range w.names {
			w.start(name)
			defer w.stop(name)
		}

		w.add("ops", api.AlertWebhook)
		w.expect(time.Minute + time.Second)
		test(w)
	})
}

func (w *world) must(err error) {
	w.t.Helper()
	if err != nil {
		w.t.Fatal(err)
	}
}

func (w *world) change(fn func()) {
	w.mu.Lock()
	defer w.mu.Unlock()
	fn()
}

func (w *world) set(problems ...plan.Problem) { w.change(func() { w.problems = problems }) }

func (w *world) add(name string, alertType api.AlertType) {
	_, err := w.hosts["h1"].AlertAdd(w.t.Context(), api.AlertSpec{Name: name, URL: secretURL, Type: alertType, NoTest: true})
	w.must(err)
}

func (w *world) start(name string) {
	h := &host{w: w, name: name, isUp: true}
	h.Alerts = New(Config{Log: slog.New(slog.DiscardHandler), File: filepath.Join(w.dir, name), Store: w.store, Sealer: h, Cluster: h, Peers: h})
	h.send = h.receive
	h.journal.write = func(path string, b []byte) error { return os.WriteFile(path, b, 0o600) } // without the time of a sync
	w.change(func() { w.hosts[name] = h })

	ctx, cancel := context.WithCancel(w.t.Context())
	h.end = cancel
	go h.Run(ctx, h.observe)
}

func (w *world) stop(name string) {
	w.change(func() { w.hosts[name].isUp = false })
	w.hosts[name].end()
	synctest.Wait()
}

// pass lets time pass, and returns the messages that have arrived.
func (w *world) pass(d time.Duration) (messages []api.AlertMessage) {
	wait.Sleep(w.t.Context(), d)
	synctest.Wait()
	w.change(func() { messages, w.received = w.received, nil })
	return messages
}

// expect checks the messages of the next d. Each is written as its problems' keys, with + for a start and - for an end.
func (w *world) expect(d time.Duration, want ...string) []api.AlertMessage {
	w.t.Helper()
	messages := w.pass(d)

	var got []string
	for _, m := range messages {
		got = append(got, strings.Join(append(keys("+", m.Started), keys("-", m.Ended)...), " "))
	}
	if !slices.Equal(got, want) {
		w.t.Fatalf("the messages within %s are %q, want %q", d, got, want)
	}
	return messages
}

func (w *world) expectHistory(name string, want ...string) {
	w.t.Helper()
	if got := keys("", w.hosts[name].ProblemHistory(w.t.Context())); !slices.Equal(got, want) {
		w.t.Fatalf("the history on %s is %q, want %q", name, got, want)
	}
}

func keys(sign string, records []api.ProblemRecord) (out []string) {
	for _, record := range records {
		out = append(out, sign+record.Code+"/"+record.Subject)
	}
	return out
}

func (h *host) ID() string                        { return "cluster" }
func (h *host) Standing() machine.Standing        { return machine.Host }
func (h *host) Self() node.Node                   { return h.member(h.name).Node }
func (h *host) Seal(plain []byte) ([]byte, error) { return h.w.key.Seal(plain) }

func (h *host) OpenWithin(_ context.Context, sealed []byte) ([]byte, error) {
	return h.w.key.Open(sealed)
}

func (h *host) Members() (members []node.Member) {
	for _, name := range h.w.names {
		members = append(members, h.member(name))
	}
	return members
}

func (h *host) member(name string) node.Member {
	h.w.mu.Lock()
	defer h.w.mu.Unlock()

	m := node.Member{Node: node.Node{ID: node.ID(name), Name: name, Role: h.w.roles[name], Protocol: node.Protocol}, State: node.Down}
	if h.w.hosts[name].isUp && (name == h.w.isolated) == (h.name == h.w.isolated) {
		m.State = node.Up
	}
	return m
}

func (h *host) Send(ctx context.Context, to node.ID, r rpc.Request) (io.ReadCloser, error) {
	var peer *host
	h.w.change(func() {
		h.w.calls++
		peer = h.w.hosts[string(to)]
	})
	return peer.Handlers().Send(ctx, to, r)
}

func (h *host) receive(c channel.Channel, _ context.Context, m api.AlertMessage) error {
	h.w.mu.Lock()
	defer h.w.mu.Unlock()

	switch {
	case slices.Contains(h.w.offline, h.name):
		return errors.New("no route to host")
	case c.Type == api.AlertHeartbeat:
		h.w.beats++
	default:
		h.w.received = append(h.w.received, m)
	}
	return h.w.refusal
}

func (h *host) observe(ctx context.Context) plan.Observation {
	o := plan.Observation{Observer: h.name}
	h.w.change(func() { o.Problems = slices.Clone(h.w.problems) })
	for _, m := range h.Members() {
		if !m.Alive() {
			o.Unheard = append(o.Unheard, m.Name)
			o.Problems = append(o.Problems, found(problem.HostDown.New(m.Name, api.Finding{Hosts: []string{m.Name}})))
		}
	}
	for _, f := range h.Findings(ctx) {
		if f.IsProblem() {
			o.Problems = append(o.Problems, found(f))
		}
	}
	o.Leaderless = 2*len(o.Unheard) >= len(h.w.names)
	return o
}
