// Package control implements docker's API for services, tasks, secrets and configs. It validates requests, with
// docker's error texts, and writes them to the cluster's store for the leader to act on. It runs on every host.
package control

import (
	"context"
	"log/slog"
	"net/netip"
	"time"

	"github.com/moby/moby/api/types/swarm"
	ocispec "github.com/opencontainers/image-spec/specs-go/v1"

	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/cmd/internal/services/verdict"
	"github.com/minictl/minictl/runtime/image"
)

// Cluster provides the cluster's nodes, networks and leadership.
type Cluster interface {
	// ServiceNetworks calls look with all local and cluster networks. If look misses one, it is called again with fresh
	// data.
	ServiceNetworks(ctx context.Context, look func(all []object.Network) error) error
	NodeList(ctx context.Context, f api.Filters) ([]swarm.Node, error)
	// ServiceNodes lists the nodes as the scheduler sees them: a host that lacks only its daemon is unknown rather than down.
	ServiceNodes(ctx context.Context) ([]object.Node, error)
	// NodeInspect finds a host by ID, name or start of its ID.
	NodeInspect(ctx context.Context, ref string) (swarm.Node, error)
	// WithLeader returns a context that is cancelled once the cluster is known to have no leader.
	WithLeader(ctx context.Context) (context.Context, context.CancelFunc)
	// Explain explains an operation that failed for lack of a quorum: which hosts are missing, and what to do.
	Explain(what string, err error) error
	// Clustered reports whether this host is a member of a cluster that others may join.
	Clustered() bool
	// Synced waits, for a bounded time, until the live hosts have applied the latest write.
	Synced(ctx context.Context) error
}

// Addresses allocates the virtual IPs of services.
type Addresses interface {
	// ServiceAddresses returns a service's stable virtual IPs on a network, and the transaction that claims them. The
	// caller must commit it together with the service.
	ServiceAddresses(ctx context.Context, networkID string, s *object.Service) (addrs []netip.Prefix, take store.Txn, err error)
	// CheckFixed refuses an address that a replica could not take on the network of that name. own tells the names of the
	// containers that it may take it from.
	CheckFixed(ctx context.Context, s *object.Service, network string, a netip.Addr, own func(name string) bool) error
}

// Sealer encrypts secrets for the store.
type Sealer interface {
	Seal(plain []byte) ([]byte, error)
	Open(sealed []byte) ([]byte, error)
}

// Images resolves image references within the cluster.
type Images interface {
	// Resolve pins ref to a digest. current is the reference that the service has now, if any.
	Resolve(ctx context.Context, ref, current, registryAuth string) image.Resolution
}

// Config holds the dependencies of a Control.
type Config struct {
	// StoreError returns an error while this host's copy of the store does not follow the leader. It may be nil.
	StoreError func() error

	Store     store.Store
	Cluster   Cluster
	Addresses Addresses
	Sealer    Sealer
	Images    Images
	Log       *slog.Logger
	// DeclaredVolumes returns the paths that an image declares with VOLUME, as far as they are known. Optional.
	DeclaredVolumes func(ctx context.Context, ref, registryAuth string) []string
	// ImagePlatforms returns those of an image with a digest, as far as they are known. Optional.
	ImagePlatforms func(ctx context.Context, ref, registryAuth string) []ocispec.Platform
	// Certifies returns why the contents of a route's secrets give its name no certificate. Optional.
	Certifies func(name string, files ...[]byte) error
	// TryACMESecret returns why DNS challenges fail with a secret's new content. Optional.
	TryACMESecret func(ctx context.Context, name string, content []byte) error
	// ConvertLeftovers frees volume names on a host, by storing the leftovers of moves and restores as snapshots. Optional.
	ConvertLeftovers func(ctx context.Context, nodeID string, names []string) error
	// PinToData makes the constraints that deploys have added follow the services' volumes. Optional.
	PinToData func(ctx context.Context) error
	// ProbeReplicas is probe.Cluster.Probe. Optional.
	ProbeReplicas func(ctx context.Context, routes map[string][]api.Route, timeout time.Duration) []api.ReplicaProbe

	rollout *rolloutCache // see ForRollout
}

// rolloutCache holds the services and tasks that a rollout has read.
type rolloutCache struct {
	services object.ServiceCache
	tasks    object.TaskCache
}

// Control is the stateless API back end for services. It hands out the parts with other jobs, such as Contents. A part is a value with
// the dependencies that it needs, and keeps the guard of the Control that it came from.
type Control struct {
	Config
	within    Guard // optional
	isForUser bool  // see WithUserGuard
	undoing   bool
	takesFrom []string
	succeeds  bool
	baseline  *verdict.Baseline // see WithBaseline

	nameClaims []object.NameClaim // see WithNameClaims
}

// New returns a Control.
func New(cfg Config) *Control { return &Control{Config: cfg} }

// ForRollout returns a Control for a caller that reads the whole cluster after each change, and writes many services in a row.
// It decodes each version of a service or task once, so the caller must change none that it reads. Its writes do not wait for the other
// hosts, so the caller calls Cluster.Synced after the last.
func (c *Control) ForRollout() *Control {
	cfg := c.Config
	cfg.rollout = &rolloutCache{}
	return New(cfg)
}

// Guard returns more conditions and changes for a transaction, or refuses it.
type Guard func(ctx context.Context, fresh bool) (store.Txn, error)

// WithGuard returns a Control whose writes are each one transaction with a guard's.
func (c *Control) WithGuard(g Guard) *Control { return &Control{Config: c.Config, within: g} }

// WithUserGuard is WithGuard for a user's own request, which unlike a rollout's write needs all notes on the image.
func (c *Control) WithUserGuard(g Guard) *Control {
	return &Control{Config: c.Config, within: g, isForUser: true}
}

// WithoutPreviousSpec returns a Control whose updates leave no previous spec, because they replace one that must not run again.
func (c *Control) WithoutPreviousSpec() *Control {
	return &Control{Config: c.Config, within: c.within, undoing: true}
}

// CheckFollows refuses an operation while this host would never see its outcome, so that its client would wait in vain.
func (c *Control) CheckFollows(what string) error { return c.records().checkFollows(what) }
