package upgrade

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/containerd/errdefs"
	"pgregory.net/rapid"

	"github.com/minictl/minictl/cluster/data/format"
	"github.com/minictl/minictl/cluster/data/keyspace"
	"github.com/minictl/minictl/cluster/data/node"
	"github.com/minictl/minictl/cluster/network/rpc"
	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cluster/store/memstore"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/host/config"
	"github.com/minictl/minictl/cmd/internal/host/state"
	"github.com/minictl/minictl/cmd/internal/migrate"
)

const testTimeout = 2 * time.Minute

// oldHost returns a host with the data of the previous protocol.
func oldHost(t *testing.T) Host {
	t.Helper()
	dir := t.TempDir()
	h := Host{DataRoot: dir + "/data", ExecRoot: dir + "/run", Programs: dir + "/programs", Version: "2.0.0"}
	self := fmt.Sprintf(`{"version": 1, "self": {"id": "n", "protocol": %d, "version": "1.0.0"}, "nodes": [{"name": "a"}]}`, node.Protocol-1)
	writeFile(t, h.clusterDir()+"/cluster.json", self)
	return h
}

func writeFile(t *testing.T, file, content string) {
	t.Helper()
	if err := errors.Join(os.MkdirAll(filepath.Dir(file), 0o700), os.WriteFile(file, []byte(content), 0o700)); err != nil {
		t.Fatal(err)
	}
}

func statusOf(t *testing.T, h Host) api.SwitchStatus {
	t.Helper()
	status, err := h.Status()
	if err != nil {
		t.Fatal(err)
	}
	return status
}

// fakeCluster has three voters a, b and c, which share one store. The first that is in the quorum leads.
type fakeCluster struct {
	t     *testing.T
	store *memstore.Store
	hosts []*fakeHost

	mu           sync.Mutex // guards the hosts' fields
	beforeCommit func()     // called once, when the leader is about to raise the protocol
	// While delaysCommits is set, such transactions fail for the leader, and wait in delayed.
	delaysCommits bool
	delayed       []store.Txn
}

type fakeHost struct {
	Host
	cluster *fakeCluster
	name    string

	daemon  *Switch // nil unless the new daemon runs
	runsOld bool
	isCut   bool
	kill    func()
}

func newFakeCluster(t *testing.T, without ...string) *fakeCluster {
	t.Helper()
	c := &fakeCluster{t: t, store: memstore.New()}
	for _, name := range []string{"a", "b", "c"} {
		h := &fakeHost{Host: oldHost(t), cluster: c, name: name, runsOld: true, kill: func() {}}
		if err := h.Arm(Order{At: time.Now(), Timeout: testTimeout, Without: without}); err != nil {
			t.Fatal(err)
		}
		c.hosts = append(c.hosts, h)
	}

	t.Cleanup(func() {
		for _, h := range c.hosts {
			h.kill()
		}
		c.store.Close()
	})
	return c
}

func (c *fakeCluster) set(change func()) {
	c.mu.Lock()
	defer c.mu.Unlock()
	change()
}

// restart ends the host's daemon, and starts the installed program.
func (h *fakeHost) restart() {
	h.kill()
	c := h.cluster
	daemon, err := h.Start(slog.New(slog.DiscardHandler))
	c.set(func() { h.daemon, h.runsOld = daemon, daemon == nil })
	if errors.Is(err, ErrNotSwitched) {
		return
	}

	db, openErr := state.Open(h.stateFile())
	if err := errors.Join(err, openErr); err != nil {
		c.t.Fatal(err)
	}
	if err := daemon.MigrateFiles(c.t.Context(), db, config.Config{}); err != nil {
		c.t.Fatal(err)
	}

	view := Cluster{Store: replica{c.store, h}, Peers: h, Members: h.members, HasLeader: func() bool { return h.leader() != nil }}
	daemon.Serve(view)
	ctx, cancel := context.WithCancel(context.Background())
	var running sync.WaitGroup
	running.Go(func() {
		if errors.Is(daemon.Run(ctx), ErrNotSwitched) {
			cancel()
			c.set(func() { h.daemon, h.runsOld = nil, true })
		}
	})
	running.Go(func() { h.leadWhenElected(ctx, daemon, view) })

	h.kill = sync.OnceFunc(func() {
		cancel()
		running.Wait()
		db.Close()
		c.set(func() { h.daemon, h.runsOld = nil, false })
	})
}

func (h *fakeHost) leadWhenElected(ctx context.Context, daemon *Switch, view Cluster) {
	for ctx.Err() == nil {
		term, cancel := context.WithTimeout(ctx, time.Second)
		if h.leader() == h {
			_ = daemon.Lead(term, view) // a loop that fails is started again
		}
		<-term.Done()
		cancel()
	}
}

// reaches needs the cluster's lock held.
func (h *fakeHost) reaches(other *fakeHost) bool { return h == other || !h.isCut && !other.isCut }

func (h *fakeHost) members() (members []node.Member) {
	h.cluster.set(func() {
		for _, other := range h.cluster.hosts {
			m := node.Member{Node: node.Node{ID: node.ID(other.name), Name: other.name}, Voter: true, State: node.DaemonDown}
			if h.reaches(other) && other.daemon != nil {
				m.State = node.Up
			}
			m.OtherProtocol = h.reaches(other) && other.runsOld
			members = append(members, m)
		}
	})
	return members
}

func (h *fakeHost) leader() *fakeHost {
	var quorum []*fakeHost
	for i, m := range h.members() {
		if m.Alive() {
			quorum = append(quorum, h.cluster.hosts[i])
		}
	}
	if len(quorum) < 2 {
		return nil
	}
	return quorum[0]
}

// Send implements rpc.Sender.
func (h *fakeHost) Send(ctx context.Context, to node.ID, r rpc.Request) (io.ReadCloser, error) {
	var daemon *Switch
	h.cluster.set(func() {
		for _, other := range h.cluster.hosts {
			if other.name == string(to) && h.reaches(other) {
				daemon = other.daemon
			}
		}
	})
	if daemon == nil {
		return nil, errdefs.ErrUnavailable
	}
	return rpc.Handlers{daemon.Handler()}.Send(ctx, to, r)
}

// replica is a host's view of the store. Without a leader it knows of no write.
type replica struct {
	*memstore.Store
	host *fakeHost
}

func (r replica) Range(ctx context.Context, prefix string, fresh bool) ([]store.Pair, store.Revision, error) {
	switch {
	case r.host.leader() != nil:
		return r.Store.Range(ctx, prefix, fresh)
	case fresh:
		return nil, 0, errdefs.ErrUnavailable
	}
	return nil, 0, nil
}

func (r replica) Txn(ctx context.Context, txn store.Txn) (store.Revision, error) {
	if r.host.leader() == nil {
		return 0, errdefs.ErrUnavailable
	}
	c := r.host.cluster
	var hook func()
	var isDelayed bool
	c.set(func() {
		if txn.Then[0].Key == keyspace.Format {
			hook, c.beforeCommit = c.beforeCommit, nil
			isDelayed = c.delaysCommits
		}
		if isDelayed {
			c.delayed = append(c.delayed, txn)
		}
	})
	if hook != nil {
		hook()
	}
	if isDelayed {
		return 0, errdefs.ErrUnavailable
	}
	return r.Store.Txn(ctx, txn)
}

func (c *fakeCluster) restart(names string) {
	for _, h := range c.hosts {
		if strings.Contains(names, h.name) {
			h.restart()
		}
	}
}

// after lets time pass, and returns the hosts' states and then the store's.
func (c *fakeCluster) after(d time.Duration) string {
	time.Sleep(d) //nolint:forbidigo // of the bubble
	synctest.Wait()

	var words []string
	for _, h := range c.hosts {
		words = append(words, string(statusOf(c.t, h.Host).State))
	}
	switch stored, _, _ := format.Read(c.t.Context(), c.store, store.ReadLocal); stored {
	case format.Record{}:
		words = append(words, "untouched")
	case migrate.Format():
		words = append(words, "migrated")
	default:
		words = append(words, "raised")
	}
	return strings.Join(words, " ")
}

func (c *fakeCluster) want(d time.Duration, want string) {
	c.t.Helper()
	if got := c.after(d); got != want {
		c.t.Fatalf("got %q, want %q", got, want)
	}
}

func (c *fakeCluster) wantFailure(host int, want string) {
	c.t.Helper()
	if got := statusOf(c.t, c.hosts[host].Host).Failure; got != want {
		c.t.Errorf("failure %q, want %q", got, want)
	}
}

func TestAllSwitch(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newFakeCluster(t)
		c.restart("ab")
		c.want(20*time.Second, "probation probation armed untouched")
		daemon := c.hosts[0].daemon
		held := make(chan error, 1)
		go func() { held <- daemon.AwaitSettled(t.Context()) }()
		if synctest.Wait(); len(held) > 0 {
			t.Fatal("a change is not held on probation")
		}

		c.restart("c")
		c.want(time.Second, "probation probation probation untouched")
		c.want(3*time.Second, "done done done migrated")
		if err := <-held; err != nil {
			t.Errorf("the held change: %v", err)
		}

		c.restart("a")
		if !c.hosts[0].daemon.IsSettled() {
			t.Error("a host that has switched is on probation again")
		}
	})
}

func TestAllGoBackIfOneStays(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newFakeCluster(t)
		c.restart("a")
		c.after(time.Second)
		c.restart("b")
		c.want(Together+time.Second, "waiting waiting armed untouched")
		c.wantFailure(0, "the previous release still runs on c")

		for _, h := range c.hosts {
			if err := h.Arm(Order{At: time.Now(), Timeout: testTimeout}); err != nil {
				t.Fatal(err)
			}
		}
		c.restart("abc")
		c.want(5*time.Second, "done done done migrated")
	})
}

func TestHostThatIsDown(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newFakeCluster(t)
		c.hosts[2].isCut = true
		c.restart("a")
		c.after(time.Second)
		c.restart("b")
		c.want(testTimeout-2*time.Second, "probation probation armed untouched")
		c.want(3*time.Second, "waiting waiting armed untouched")
		c.wantFailure(0, "it has not heard c within 2m0s")
	})
}

func TestHostThatIsLeftOutFollows(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newFakeCluster(t, "c")
		c.hosts[2].runsOld = false
		c.restart("ab")
		c.want(time.Hour, "done done armed migrated")
		c.restart("c")
		c.want(time.Second, "done done done migrated")
	})
}

func TestPromiseHoldsThroughAPartition(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newFakeCluster(t)
		c.beforeCommit = func() { c.set(func() { c.hosts[2].isCut = true }) }
		c.restart("abc")
		c.want(2*testTimeout, "done done probation migrated")
		c.set(func() { c.hosts[2].isCut = false })
		c.want(time.Second, "done done done migrated")
	})
}

func TestPromiseHoldsThroughCrashes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newFakeCluster(t)
		c.beforeCommit = func() { c.set(func() { c.hosts[2].isCut = true }) }
		c.restart("abc")
		c.want(5*time.Second, "done done probation migrated")
		for range 2 * maxStarts {
			c.restart("c")
		}
		if cause := errors.New("no such key"); !errors.Is(c.hosts[2].RefuseSettings(cause), cause) {
			t.Error("bad settings end a promise")
		}
		c.set(func() { c.hosts[2].isCut = false })
		c.want(time.Second, "done done done migrated")
	})
}

func TestLateCommitIsVetoed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newFakeCluster(t)
		c.delaysCommits = true
		c.restart("abc")
		c.want(testTimeout+Together, "waiting waiting waiting untouched")
		if len(c.delayed) == 0 {
			t.Fatal("the leader has not tried to commit")
		}
		for _, txn := range c.delayed {
			if _, err := c.store.Txn(t.Context(), txn); !errdefs.IsConflict(err) {
				t.Fatalf("a commit after the way back: %v", err)
			}
		}
	})
}

func TestRunningHostCannotBeLeftOut(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newFakeCluster(t, "c")
		c.restart("ab")
		c.want(Together+time.Second, "waiting waiting armed untouched")
	})
}

func TestCrashingDaemonGoesBack(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newFakeCluster(t)
		c.restart("ab")
		for range maxStarts {
			c.restart("c")
			c.want(time.Second, "probation probation probation untouched")
		}
		c.restart("c")
		c.want(Together, "waiting waiting waiting untouched")
		c.wantFailure(2, "its new daemon has ended 3 times before the cluster had formed")
	})
}

func TestDaemonThatFailsOrHangsGoesBack(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newFakeCluster(t)
		failing, _ := c.hosts[0].Start(slog.New(slog.DiscardHandler))
		hanging, _ := c.hosts[1].Start(slog.New(slog.DiscardHandler))
		errs := []error{failing.Fail(errors.New("no port")), hanging.Run(t.Context()), c.hosts[2].RefuseSettings(errors.New("no such key"))}
		for i, err := range errs {
			if !errors.Is(err, ErrNotSwitched) {
				t.Errorf("host %d: %v", i, err)
			}
		}
		c.wantFailure(0, "its new daemon has failed: no port")
		c.wantFailure(1, "its new daemon has not started within 2m0s")
		c.wantFailure(2, "its new daemon refuses its settings: no such key")
	})
}

// TestOneReleaseEverywhere restarts daemons and cuts hosts off at random times.
func TestOneReleaseEverywhere(t *testing.T) {
	type event struct {
		Pause  time.Duration
		Host   int
		Action string
	}
	pauses := []time.Duration{0, 100 * time.Millisecond, time.Second, steadyFor, Together, testTimeout}
	events := rapid.SliceOfN(rapid.Custom(func(t *rapid.T) event {
		action := rapid.SampledFrom([]string{"restart", "cut", "heal", "cut at the commit"})
		return event{rapid.SampledFrom(pauses).Draw(t, "pause"), rapid.IntRange(0, 2).Draw(t, "host"), action.Draw(t, "action")}
	}), 0, 6)

	for seed := range 40 {
		script := events.Example(seed)
		synctest.Test(t, func(t *testing.T) {
			c := newFakeCluster(t)
			c.restart("abc")
			for _, e := range script {
				c.after(e.Pause)
				h := c.hosts[e.Host]
				switch e.Action {
				case "restart":
					h.restart()
				case "cut at the commit":
					c.set(func() { c.beforeCommit = func() { c.set(func() { h.isCut = true }) } })
				default:
					c.set(func() { h.isCut = e.Action == "cut" })
				}
			}

			c.after(testTimeout + Together)
			c.set(func() {
				c.beforeCommit = nil
				for _, h := range c.hosts {
					h.isCut = false
				}
			})
			if got := c.after(testTimeout + Together); got != "done done done migrated" && got != "waiting waiting waiting untouched" {
				t.Errorf("after %v: %s", script, got)
			}
		})
	}
}
