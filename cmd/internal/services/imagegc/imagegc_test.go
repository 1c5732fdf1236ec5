package imagegc

import (
	"context"
	"fmt"
	"io"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/moby/moby/api/types/events"
	"github.com/opencontainers/go-digest"

	"github.com/minictl/minictl/cluster"
	"github.com/minictl/minictl/cluster/network/rpc"
	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cluster/store/memstore"
	"github.com/minictl/minictl/cmd/internal/api/filters"
	"github.com/minictl/minictl/cmd/internal/services/inuse"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/runtime/image"
)

func pin(name, id string) string { return name + "@" + digest.FromString(id).String() }

// name is "REF ID", and then "user", or the stack of a managed one. It was set at the time 5.
func name(text string) image.Name {
	f := append(strings.Fields(text), "")
	n := image.Name{Ref: f[0], ID: f[1], Digests: []digest.Digest{digest.FromString(f[1])}, Tagged: time.Unix(5, 0)}
	if n.Managed = f[2] != "user"; n.Managed {
		n.Stack = f[2]
	}
	if repository, pinned := strings.CutSuffix(n.Ref, "@"); pinned {
		n.Ref = pin(repository, n.ID)
	}
	return n
}

func (p plan) String() string {
	var out []string
	for _, t := range p.setTag {
		out = append(out, "follow "+t.Stack)
	}
	for _, n := range p.setStack {
		out = append(out, "assign "+n.ID+" to "+n.Stack)
	}
	for _, n := range p.untag {
		out = append(out, "untag "+n.ID)
	}
	for _, n := range p.drop {
		out = append(out, "drop "+n.ID)
	}
	return strings.Join(out, ", ")
}

func TestPlan(t *testing.T) {
	tag := func(stack, id string, since int64) []image.ReleaseTag {
		t := image.ReleaseTag{Ref: pin("web:1", id), Stack: stack}
		if since > 0 {
			t.Since = time.Unix(since, 0)
		}
		return []image.ReleaseTag{t}
	}
	both := append(tag("shop", "old", 5), tag("blog", "new", 9)...)
	pending := image.Pending("web", "token")

	for what, c := range map[string]struct {
		names   string
		tags    []image.ReleaseTag
		claimed bool
		want    string
	}{
		"a first release":              {names: "web@ new", tags: tag("shop", "new", 9), want: "follow shop"},
		"the next":                     {names: "web:1 old shop, web@ new", tags: tag("shop", "new", 9), want: "follow shop"},
		"with a clock that went back":  {names: "web:1 old shop, web@ new", tags: tag("shop", "new", 1), want: "follow shop"},
		"on a host without the image":  {names: "web:1 old shop", tags: tag("shop", "new", 9), want: "untag old"},
		"a user's earlier tag":         {names: "web:1 x user, web@ new", tags: tag("shop", "new", 9), want: "follow shop"},
		"a user's later tag":           {names: "web:1 x user, web@ new", tags: tag("shop", "new", 1)},
		"a user's tag, and no image":   {names: "web:1 x user", tags: tag("shop", "new", 9)},
		"a user's tag of the image":    {names: "web:1 new user", tags: tag("shop", "new", 9)},
		"a tag that no deploy brought": {names: "web@ new", tags: tag("shop", "new", 0)},
		"a tag that was missing":       {names: "web:1 new", tags: tag("shop", "new", 0), want: "assign new to shop"},
		"two stacks":                   {names: "web:1 old shop, web@ new", tags: both, want: "follow blog"},
		"an earlier release's tag":     {names: "web:1 old shop", want: "assign old to "},
		"and when that is not kept":    {names: "web:1 x, web@ x, web:2 y shop", want: "drop x, drop x, drop y"},
		"after stack rm":               {names: "web:1 x gone, web@ y", want: "drop y"},
		"a container's":                {names: "web@ used"},
		"a build under its claim":      {names: pending + " x", claimed: true},
		"a rejected build":             {names: pending + " x", want: "drop x"},
		"a released build":             {names: pending + " new", want: "untag new"},
	} {
		v := inuse.Usage{Images: map[string]inuse.Need{"old": inuse.Lasting, "new": inuse.Lasting}, Tags: c.tags, Deployed: []string{"shop"}}
		if c.claimed {
			v.Claimed = []string{pending}
		}

		var names []image.Name
		for text := range strings.SplitSeq(c.names, ", ") {
			names = append(names, name(text))
		}
		if got := fmt.Sprint(newPlan(names, v, func(id string) bool { return id == "used" })); got != c.want {
			t.Errorf("%s: %q, want %q", what, got, c.want)
		}
	}
}

// world is a manager, and a worker with one image that is needed while the manager's store has a release.
type world struct {
	Images
	store      store.Store
	worker     *Collector
	beforeDrop func() // may be nil

	mu        sync.Mutex
	cut, gone bool
	calls     int
}

// locked calls read with the lock.
func (w *world) locked(read func() bool) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return read()
}

func (w *world) Names(context.Context) ([]image.Name, error) {
	if w.locked(func() bool { w.calls++; return w.gone }) {
		return nil, nil
	}
	return []image.Name{name("web@ x")}, nil
}

func (w *world) Drop(_ context.Context, _ image.Name, isUnused func() (bool, error)) (bool, error) {
	if w.beforeDrop != nil {
		w.beforeDrop()
	}
	if unused, err := isUnused(); err != nil || !unused {
		return false, err
	}
	w.locked(func() bool { w.gone = true; return true })
	return true, nil
}

func (w *world) evaluate(ctx context.Context, _ []image.Name) (v inuse.Usage, _ error) {
	releases, _, err := w.store.Range(ctx, object.KeyRelease, true)
	if len(releases) > 0 {
		v.Images = map[string]inuse.Need{"x": inuse.Lasting}
	}
	return v, err
}

func (w *world) Send(context.Context, cluster.NodeID, rpc.Request) (io.ReadCloser, error) {
	if w.locked(func() bool { w.calls++; return w.cut }) {
		return nil, io.ErrUnexpectedEOF
	}
	w.worker.changed.Send()
	return io.NopCloser(strings.NewReader("{}")), nil
}

func (*world) Publish(events.Message) {}

func (*world) FollowEvents(ctx context.Context, _ filters.Set) <-chan events.Message {
	feed := make(chan events.Message)
	context.AfterFunc(ctx, func() { close(feed) })
	return feed
}

type host cluster.Node

func (host) Clustered() bool      { return true }
func (h host) Self() cluster.Node { return cluster.Node(h) }
func (host) Members() []cluster.Member {
	return []cluster.Member{
		{Node: cluster.Node{ID: "m"}, State: cluster.Up}, {Node: cluster.Node{ID: "w", Role: cluster.Worker}, State: cluster.Up},
	}
}

// empty is a host without managed names.
type empty struct{ Images }

func (empty) Names(context.Context) ([]image.Name, error) { return nil, nil }

func TestWorkerThatWasCutOffCatchesUpAndRests(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := &world{store: memstore.New()}
		write := func(op store.Op) {
			if _, err := w.store.Txn(t.Context(), store.Txn{Then: []store.Op{op}}); err != nil {
				t.Fatal(err)
			}
		}
		write(store.Op{Key: object.ReleaseKey("shop", 1), Value: []byte("1")})

		cfg := Config{Log: slog.New(slog.DiscardHandler), Peers: w, Events: w, Evaluate: w.evaluate, Users: func(string) []image.User { return nil }}
		cfg.Store, cfg.Cluster, cfg.Images = memstore.New(), host{ID: "w", Role: cluster.Worker}, w
		w.worker = New(cfg)
		cfg.Store, cfg.Cluster, cfg.Images = w.store, host{ID: "m"}, empty{}
		go w.worker.Run(t.Context())
		go New(cfg).Run(t.Context())

		// wait returns whether the image is gone after a minute, and whether all is quiet in the day after.
		wait := func() []bool {
			<-time.After(time.Minute)
			gone := w.locked(func() bool { w.calls = 0; return w.gone })
			<-time.After(24 * time.Hour)
			return []bool{gone, w.locked(func() bool { return w.calls == 0 })}
		}
		if got := wait(); !slices.Equal(got, []bool{false, true}) {
			t.Errorf("with the release: %v", got)
		}

		w.locked(func() bool { w.cut = true; return true })
		write(store.Op{Key: object.ReleaseKey("shop", 1), Delete: true})
		if wait()[0] {
			t.Error("the worker has heard of it")
		}

		w.locked(func() bool { w.cut = false; return true })
		if got := wait(); !slices.Equal(got, []bool{true, true}) {
			t.Errorf("without the release: %v", got)
		}
	})
}

func TestImageThatIsNeededAfterThePlanStays(t *testing.T) {
	w := &world{store: memstore.New()}
	w.beforeDrop = func() {
		release := store.Op{Key: object.ReleaseKey("shop", 1), Value: []byte("1")}
		if _, err := w.store.Txn(t.Context(), store.Txn{Then: []store.Op{release}}); err != nil {
			t.Fatal(err)
		}
	}
	collector := New(Config{
		Store: w.store, Cluster: host{ID: "m"}, Images: w, Events: w, Evaluate: w.evaluate, Users: func(string) []image.User { return nil },
	})

	p, err := collector.reconcile(t.Context())
	if err != nil || len(p.drop) != 1 {
		t.Fatalf("the plan is %q, %v", p, err)
	}
	if w.gone {
		t.Error("the new release has lost its image")
	}
}
