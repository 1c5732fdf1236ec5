package supervisor

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/minictl/minictl/cluster"
	"github.com/minictl/minictl/cluster/data/keyspace"
	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/edge/wire"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/runtime/wait"
)

// clusterState are what the store said at one moment. They never change.
type clusterState struct {
	proxyWanted bool           // there is a route, and this host is to answer
	networkID   string         // the edge network's ID, if it exists
	rev         store.Revision // of the last change, but for those of tasks

	services     []*object.Service
	tasks        []*object.Task
	edge         object.Edge
	certificates map[string]wire.Certificate // by name
	serials      map[string]string
}

// storeCache is the decoded part of the store that facts are made of.
type storeCache struct {
	view         *object.View
	edge         map[string]*object.Edge // all by their keys
	certificates map[string]*object.Certificate
	nodes        map[string]*cluster.NodeSpec
	networks     map[string]*network
	rev          store.Revision
}

type network struct {
	ID   string `json:"id"`
	Name string `json:"name"`
}

func newStoreCache() *storeCache {
	return &storeCache{
		view: object.NewView(), edge: map[string]*object.Edge{}, certificates: map[string]*object.Certificate{},
		nodes: map[string]*cluster.NodeSpec{}, networks: map[string]*network{},
	}
}

// apply skips what it cannot read, so that one damaged value takes no other site down.
func (m *storeCache) apply(batch []store.Event) error {
	var errs []error
	for _, ev := range batch {
		var err error
		switch kind := keyspace.Kind(ev.Pair.Key); kind {
		case object.KeyEdgePrefix:
			err = decode(m.edge, ev)
		case object.KeyCertificate:
			err = decode(m.certificates, ev)
		case keyspace.SpecPrefix:
			err = decode(m.nodes, ev)
		case keyspace.NetworkPrefix:
			err = decode(m.networks, ev)
		default:
			_, err = m.view.Apply([]store.Event{ev})
		}

		if errs = append(errs, err); !strings.HasPrefix(ev.Pair.Key, object.KeyTask) && !strings.HasPrefix(ev.Pair.Key, object.KeyStatus) {
			m.rev = ev.Rev
		}
	}
	return errors.Join(errs...)
}

func decode[T any](all map[string]*T, ev store.Event) error {
	if ev.Deleted {
		delete(all, ev.Pair.Key)
		return nil
	}

	v := new(T)
	if err := json.Unmarshal(ev.Pair.Value, v); err != nil {
		return fmt.Errorf("read %s: %w", ev.Pair.Key, err)
	}
	all[ev.Pair.Key] = v
	return nil
}

// clusterState returns all but the certificates.
func (m *storeCache) clusterState(self cluster.Node) *clusterState {
	f := &clusterState{rev: m.rev, services: slices.Collect(maps.Values(m.view.Services)), tasks: slices.Collect(maps.Values(m.view.Tasks))}
	if e := m.edge[object.KeyEdge]; e != nil {
		f.edge = *e
	}

	for _, n := range m.networks {
		if n.Name == api.EdgeNetwork {
			f.networkID = n.ID
		}
	}

	var labels map[string]string
	if spec := m.nodes[keyspace.SpecPrefix+string(self.ID)]; spec != nil {
		labels = spec.Labels
	}
	f.proxyWanted = f.edge.Serves(self.IsWorker(), labels) && slices.ContainsFunc(f.services, hasRoute)
	return f
}

// hasRoute is false for a label that does not parse, which a manager of an older release may have stored.
func hasRoute(s *object.Service) bool {
	routes, _ := api.Routes(s.Spec.Labels)
	return len(routes) > 0
}

// watchLoop keeps the facts current until ctx ends, and calls known once there are any.
func (k *Supervisor) watchLoop(ctx context.Context, known func()) {
	keys := certificateCache{unseal: k.cfg.Unseal}
	for withTasks := false; k.watch(ctx, withTasks, &keys, known); withTasks = !withTasks {
	}
}

// openAgain is the pause after a key could not be unsealed.
const openAgain = 5 * time.Second

// watch returns true when the tasks come to be needed, or no longer are. A host without a proxy is spared their decoding.
func (k *Supervisor) watch(ctx context.Context, withTasks bool, keys *certificateCache, known func()) bool {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()

	prefixes := store.Prefixes{object.KeyService, object.KeyEdge, keyspace.SpecPrefix, keyspace.NetworkPrefix}
	if withTasks {
		prefixes = append(prefixes, object.KeyTask, object.KeyStatus, object.KeyCertificate)
	}
	changes, err := prefixes.Watch(ctx, k.cfg.Store)
	if err != nil {
		return false // the cluster is closed
	}

	m := newStoreCache()
	for batch, open := <-changes; open; {
		if err := m.apply(batch); err != nil {
			k.cfg.Log.Error("read routes", "err", err)
		}

		f := m.clusterState(k.cfg.Self())
		if f.proxyWanted != withTasks {
			return true
		}

		var again <-chan time.Time
		if err := keys.update(ctx, m.certificates); err != nil && ctx.Err() == nil {
			k.cfg.Log.Warn("a certificate is not served yet, will retry", "err", err)
			again = time.After(openAgain)
		}
		f.certificates, f.serials = keys.certificates, keys.serials
		k.setClusterState(f)
		known()

		batch = nil
		select {
		case batch, open = <-changes:
		case <-k.wakeWatch:
		case <-again:
		}
	}
	return false
}

func (k *Supervisor) setClusterState(f *clusterState) {
	k.mu.Lock()
	was := k.clusterState
	k.clusterState = f
	k.mu.Unlock()

	k.wakePush.Send()
	if was == nil || was.proxyWanted != f.proxyWanted || was.networkID != f.networkID {
		k.wakeReconcile.Send()
	}
}

// certificateCache unseals each certificate's key once.
type certificateCache struct {
	unseal func(ctx context.Context, sealed []byte) ([]byte, error)

	// All by name. The last two are replaced, never changed.
	from         map[string]*object.Certificate
	certificates map[string]wire.Certificate
	serials      map[string]string
}

// openTimeout bounds the wait for other hosts, for all keys together.
const openTimeout = 2 * time.Second

// update keeps a name's previous certificate if the key of its new one cannot be unsealed.
func (r *certificateCache) update(ctx context.Context, stored map[string]*object.Certificate) (failed error) {
	ctx, cancel := context.WithTimeout(ctx, openTimeout)
	defer cancel()

	next := certificateCache{r.unseal, map[string]*object.Certificate{}, map[string]wire.Certificate{}, map[string]string{}}
	for _, c := range stored {
		was := r.from[c.Name]
		if len(c.Sealed) == 0 {
			continue
		}

		if was == nil || !bytes.Equal(was.Sealed, c.Sealed) || !bytes.Equal(was.Chain, c.Chain) {
			err := next.add(ctx, c)
			if err == nil {
				continue
			}
			failed = fmt.Errorf("%s: %w", c.Name, err)
		}
		if was != nil {
			next.from[c.Name], next.certificates[c.Name], next.serials[c.Name] = was, r.certificates[c.Name], r.serials[c.Name]
		}
	}

	*r = next
	return failed
}

func (r *certificateCache) add(ctx context.Context, c *object.Certificate) error {
	leaf := c.Leaf()
	if leaf == nil {
		return errors.New("its chain cannot be read")
	}

	key, err := r.unseal(ctx, c.Sealed)
	if err == nil {
		r.from[c.Name], r.certificates[c.Name], r.serials[c.Name] = c, wire.Certificate{Chain: c.Chain, Key: key}, leaf.SerialNumber.Text(16)
	}
	return err
}

// tableSource is what the proxies' table is made from. The next daemon reads it.
type tableSource struct {
	Rev     store.Revision
	Network string
}

func (k *Supervisor) sourceFile() string {
	return filepath.Join(runtimeDir(k.cfg.ExecRoot), "source.json")
}

func (s tableSource) write(file string) error {
	text, _ := json.Marshal(s) // cannot fail
	if err := os.WriteFile(file+".new", text, 0o600); err != nil {
		return err
	}
	return os.Rename(file+".new", file)
}

// readTableSource returns the zero source if no proxy has had a table.
func readTableSource(file string) (s tableSource) {
	text, _ := os.ReadFile(file)
	_ = json.Unmarshal(text, &s)
	return s
}

// waitForLocalStore waits until this host's copy of the store is as new as the table of the adopted proxy. A daemon that was killed begins with
// an older one, which may lack routes and certificates.
func (k *Supervisor) waitForLocalStore(ctx context.Context) {
	for want, pause := k.adoptedSource.Rev, (wait.Backoff{Min: 5 * time.Millisecond, Max: time.Second}); ; {
		_, have, _ := k.cfg.Store.Range(ctx, object.KeyEdge, false)
		if have >= want || !k.hasResponsiveProxy(ctx) || !pause.Sleep(ctx) {
			return
		}

		// After a recovery the cluster itself may have less.
		ask, cancel := context.WithTimeout(ctx, time.Second)
		if _, newest, err := k.cfg.Store.Range(ask, object.KeyEdge, true); err == nil {
			want = min(want, newest)
		}
		cancel()
	}
}

// hasResponsiveProxy reports whether a proxy listens, and is alive.
func (k *Supervisor) hasResponsiveProxy(ctx context.Context) bool {
	_, err := k.Counts(ctx)
	return err == nil && k.activeProxy() != nil
}
