// Package hubs brings a change of a network's hubs into force: on this host when its copy of the store changes, and on all live hosts
// before minictl network update returns.
//
// The rule is api.Hubs.Allow. Package networks hands it to the overlay driver, and package directory applies it to names.
package hubs

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/containerd/errdefs"

	"github.com/minictl/minictl/cluster"
	"github.com/minictl/minictl/cluster/network/rpc"
	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/untrusted"
	"github.com/minictl/minictl/cmd/internal/host/network/catalog"
	"github.com/minictl/minictl/cmd/internal/host/network/directory"
)

// confirmTimeout is how long a host may take to bring a change into force.
const confirmTimeout = 20 * time.Second

// callEnforce returns once a host enforces a network's hubs.
var callEnforce = rpc.Call[request, struct{}]{Name: "enforce-hubs", Callers: rpc.Managers, Idempotent: true}

type request struct {
	NetworkID string   `json:"networkID"`
	Hubs      api.Hubs `json:"hubs,omitempty"`
}

// Cluster knows this host and the other members.
type Cluster interface {
	Self() cluster.Node
	Members() []cluster.Member
}

// Config holds the dependencies of an [Enforcer].
type Config struct {
	Log       *slog.Logger
	Store     store.Store
	Directory *directory.Directory
	Cluster   Cluster
	Peers     rpc.Sender

	// Apply updates the names and the ports' filters on some networks.
	Apply func(ctx context.Context, networkIDs []string) error
}

// Enforcer follows the networks' hubs.
type Enforcer struct {
	cfg Config
	mu  sync.Mutex // keeps an older reading of the store from replacing a newer one
}

// New returns the Enforcer of a host.
func New(cfg Config) *Enforcer { return &Enforcer{cfg: cfg} }

// Load reads the hubs into the directory. It must precede the first answer to a name.
func (e *Enforcer) Load(ctx context.Context) {
	_, _ = e.refresh(ctx) // Follow waits for a store that is not open yet
}

// refresh reads the hubs into the directory, and returns the networks whose hubs have changed.
func (e *Enforcer) refresh(ctx context.Context) (changed []string, err error) {
	e.mu.Lock()
	defer e.mu.Unlock()

	networks, _, err := catalog.Read(ctx, e.cfg.Store, catalog.KeyNetwork, store.ReadLocal)
	if err != nil {
		return nil, err
	}
	byNetwork := map[string]api.Hubs{}
	for _, n := range networks {
		if len(n.Hubs) > 0 {
			byNetwork[n.ID] = n.Hubs
		}
	}
	return e.cfg.Directory.SetHubs(byNetwork), nil
}

// Follow applies each change of a network's hubs, until ctx ends.
func (e *Enforcer) Follow(ctx context.Context) {
	changes, err := e.cfg.Store.Watch(ctx, catalog.KeyNetwork)
	if err != nil {
		return // the cluster is closed
	}
	for range changes {
		changed, err := e.refresh(ctx)
		if len(changed) > 0 {
			err = e.cfg.Apply(ctx, changed)
		}
		if err != nil && ctx.Err() == nil {
			e.cfg.Log.Error("apply the networks' hubs", "err", err)
		}
	}
}

// Handler answers Await on other hosts.
func (e *Enforcer) Handler() rpc.Handler {
	return callEnforce.Handle(func(ctx context.Context, req request) (struct{}, error) { return struct{}{}, e.enforce(ctx, req) })
}

// enforce waits until this host's copy of the store has the requested hubs, and applies them.
func (e *Enforcer) enforce(ctx context.Context, req request) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()

	changes, err := e.cfg.Store.Watch(ctx, catalog.KeyNetwork)
	if err != nil {
		return err
	}

	networkIDs := []string{req.NetworkID}
	for {
		changed, err := e.refresh(ctx)
		if err != nil {
			return err
		}
		// Follow will not see these changes any more.
		if len(changed) > 0 {
			if err := e.cfg.Apply(context.WithoutCancel(ctx), changed); err != nil {
				return err
			}
		}
		if slices.Equal(e.cfg.Directory.Hubs(req.NetworkID), req.Hubs) {
			return e.cfg.Apply(ctx, networkIDs) // Follow may be in the middle of it, or may have failed
		}
		if _, isOpen := <-changes; !isOpen {
			return fmt.Errorf("the change has not arrived: %w", errdefs.ErrUnavailable)
		}
	}
}

// Await returns once all live hosts enforce a network's hubs. It also returns the names of the hosts whose daemons are down.
func (e *Enforcer) Await(ctx context.Context, networkID string, hubs api.Hubs) (down []string, err error) {
	ctx, cancel := context.WithTimeout(ctx, confirmTimeout)
	defer cancel()

	self, req := e.cfg.Cluster.Self(), request{NetworkID: networkID, Hubs: hubs}
	others := slices.DeleteFunc(cluster.Hosts(e.cfg.Cluster.Members()), func(m cluster.Member) bool { return m.ID == self.ID })
	slices.SortFunc(others, func(a, b cluster.Member) int { return strings.Compare(a.Name, b.Name) })

	errs := make([]error, len(others))
	var calls sync.WaitGroup
	for i, m := range others {
		if !m.Alive() {
			down = append(down, m.Name)
			continue
		}
		calls.Go(func() {
			_, err := callEnforce.Do(ctx, e.cfg.Peers, m.ID, req)
			if err != nil && m.IsWorker() {
				err = untrusted.Error(err)
			}
			if err != nil {
				errs[i] = fmt.Errorf("%s: %w", m.Name, err)
			}
		})
	}
	if !self.Witness {
		if err = e.enforce(ctx, req); err != nil {
			err = fmt.Errorf("%s: %w", self.Name, err)
		}
	}
	calls.Wait()
	return down, errors.Join(append(errs, err)...)
}
