package certs

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"log/slog"
	"net/http"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/minictl/minictl/cluster/data/keyring"
	"github.com/minictl/minictl/cluster/data/keyspace"
	"github.com/minictl/minictl/cluster/data/node"
	"github.com/minictl/minictl/cluster/network/rpc"
	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/services/object"
)

const (
	tick         = 500 * time.Millisecond
	gather       = 20 * time.Millisecond // changes for this long, since each round plans all names
	maxJobs      = 8                     // in each lane
	hostPatience = 10 * time.Second
)

// Members tells who is in the cluster.
type Members interface {
	Self() node.Node
	Members() []node.Member
}

// Issuer keeps all names' certificates while its host leads.
type Issuer struct {
	Log     *slog.Logger
	Store   store.Store
	Sealer  Sealer
	Cluster Members
	Peers   rpc.Sender

	// Transport is the way to the CA. There is no default, so that no test gets to a public one.
	Transport *http.Transport
	Prober    Prober
	// ProxyTimeout is how long a name's first order waits for the last host. Optional.
	ProxyTimeout time.Duration
}

// Run keeps the certificates until ctx ends. It is a leadership.Loop.
func (i *Issuer) Run(ctx context.Context) error {
	t := &reconciler{
		Issuer: i, services: map[string]serviceRoutes{}, records: map[string]record{}, names: map[string]*nameState{},
		lost: map[string]bool{}, done: make(chan job, lanes*maxJobs),
	}
	return t.run(ctx)
}

// reconciler is one time as the leader. Nothing in it needs to outlast that.
type reconciler struct {
	*Issuer

	// Jobs share these.
	clock       clock
	lastClock   cached[struct{}]
	lastProxies cached[[]proxy]
	done        chan job
	jobs        sync.WaitGroup

	// These are the loop's. It replaces secrets, and never changes it.
	services map[string]serviceRoutes
	secrets  map[string]*object.Secret
	records  map[string]record
	specs    map[string]certSpec
	ca       *acmeCA
	names    map[string]*nameState
	lost     map[string]bool // by sealing key
	running  [lanes]int
}

// nameState is what the loop remembers of a name.
type nameState struct {
	id     string    // of the want that the rest is for
	since  time.Time // when that was first seen
	paused [lanes]time.Time

	cancel context.CancelFunc // of its job, if one runs
}

func (t *reconciler) run(ctx context.Context) error {
	defer t.jobs.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()

	followed := store.Prefixes{object.KeyService, object.KeySecret, object.KeyReplacement, object.KeyEdge, object.KeyCertificate}
	changes, err := followed.Watch(ctx, t.Store)
	if err != nil {
		return err
	}
	if err := t.apply(ctx, <-changes); err != nil {
		return err
	}
	defer func() { t.ca.http.CloseIdleConnections() }()

	next, hurried := time.NewTimer(0), true
	defer next.Stop()

	for {
		select {
		case batch, open := <-changes:
			if !open {
				return nil
			}
			if err := t.apply(ctx, batch); err != nil {
				return err
			}

		case j := <-t.done:
			t.finish(j)

		case <-next.C:
			t.dispatch(ctx)
			next.Reset(tick)
			hurried = false
			continue
		}

		if !hurried {
			next.Reset(gather)
			hurried = true
		}
	}
}

// apply follows the store.
func (t *reconciler) apply(ctx context.Context, batch []store.Event) error {
	changed := t.specs == nil
	for _, ev := range batch {
		switch kind := keyspace.Kind(ev.Pair.Key); kind {
		case object.KeyCertificate:
			name := strings.TrimPrefix(ev.Pair.Key, kind)
			if t.records[name] = decodeRecord(name, ev.Pair); ev.Deleted {
				delete(t.records, name)
			}

		case object.KeyService:
			var v serviceRoutes
			if !ev.Deleted && json.Unmarshal(ev.Pair.Value, &v.service) == nil && v.service != nil {
				v.routes, _ = api.Routes(v.service.Spec.Labels)
			}

			changed = changed || !slices.Equal(v.routes, t.services[ev.Pair.Key].routes)
			if t.services[ev.Pair.Key] = v; len(v.routes) == 0 {
				delete(t.services, ev.Pair.Key)
			}

		default:
			changed = true
		}
	}
	if !changed {
		return nil
	}

	edge, err := object.ReadEdge(ctx, t.Store, false)
	if err != nil {
		return err
	}
	secrets, err := object.Secrets(ctx, t.Store, false)
	if err != nil {
		return fmt.Errorf("read the secrets: %w", err)
	}

	t.secrets = map[string]*object.Secret{}
	for _, s := range secrets {
		t.secrets[s.Spec.Name] = s
	}
	if t.ca == nil || acmeSettingsID(t.ca.settings) != acmeSettingsID(edge.EdgeSettings) {
		t.ca = t.newACMECA(edge.EdgeSettings)
	}
	t.specs = desiredSpecs(t.services, edge.EdgeSettings, t.secrets)
	return nil
}

// dispatch starts the jobs that are due, as far as their lanes have room.
func (t *reconciler) dispatch(ctx context.Context) {
	for name := range t.specs {
		t.track(name)
	}
	for name := range t.records {
		t.track(name)
	}
	if len(t.names) == 0 {
		return
	}

	t.syncClock(ctx, 30*time.Second) // a clock that was wrong may have been set

	var room time.Time
	if Directory(t.ca.settings) == LetsEncrypt {
		room = nextAccountOrder(t.records, t.ca.clock.now())
	}

	var due []job
	for name, p := range t.names {
		r, stored := t.records[name]
		j := job{name: name, spec: t.specs[name], secrets: t.secrets, ca: t.ca, room: room, since: p.since}
		if t.isLost(r.Sealed) {
			j.lost = r.Sealed
		}

		switch r.Name = name; {
		case p.cancel != nil:
		case !stored && j.spec.issuer == "":
			delete(t.names, name)
		case t.choose(&j, r, p):
			due = append(due, j)
		}
	}

	// Unfinished orders go first, then names that are in use, and those that keep failing last.
	slices.SortFunc(due, func(a, b job) int { return cmp.Or(cmp.Compare(a.rank, b.rank), cmp.Compare(a.name, b.name)) })
	for _, j := range due {
		if t.running[j.lane] < maxJobs {
			t.start(ctx, j)
		}
	}
}

// isLost reports whether the sealing key is gone, as when an external store has outlived all hosts. It tries each of those once.
func (t *reconciler) isLost(sealed []byte) bool {
	id, err := keyring.KeyOf(sealed)
	if _, tried := t.lost[id]; err == nil && !tried {
		_, err = t.Sealer.Open(sealed)
		t.lost[id] = err != nil
	}
	return t.lost[id]
}

// track starts over with a name whose want has changed. An order goes on if only its route has gone.
func (t *reconciler) track(name string) {
	p, id := t.names[name], t.specs[name].id
	if p == nil {
		t.names[name] = &nameState{id: id, since: time.Now()}
		return
	}

	if p.id != id {
		if p.id, p.since, p.paused = id, time.Now(), [lanes]time.Time{}; p.cancel != nil && id != "" {
			p.cancel()
		}
	}
}

func (t *reconciler) start(ctx context.Context, j job) {
	ctx, t.names[j.name].cancel = context.WithCancel(ctx)
	t.running[j.lane]++

	t.jobs.Go(func() {
		var err error
		if j.pause, err = t.runJob(ctx, j); err != nil {
			t.Log.Debug("cannot store a certificate's state; will retry", "name", j.name, "err", err)
			j.pause = time.Second
		}
		t.done <- j
	})
}

func (t *reconciler) finish(j job) {
	p := t.names[j.name]
	p.cancel()
	p.cancel = nil
	t.running[j.lane]--

	if p.id == j.spec.id && p.since.Equal(j.since) {
		p.paused[j.lane] = time.Now().Add(j.pause)
	}
}

// syncClock asks the other managers for the time, unless that was done within age.
func (t *reconciler) syncClock(ctx context.Context, age time.Duration) {
	t.lastClock.get(age, func() struct{} {
		t.clock.set(t.commonTime(context.WithoutCancel(ctx)))
		return struct{}{}
	})
}
