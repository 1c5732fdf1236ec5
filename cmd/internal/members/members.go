// Package members implements the cluster and node commands: init, join, leave, status, recovery and backups.
//
// Package cluster does the work between hosts. This package adds what it means for this host's networks and containers, and
// docker's forms and texts.
package members

import (
	"context"
	"crypto/x509"
	"time"

	"github.com/minictl/minictl/cluster"
	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cmd/internal/background"
	"github.com/minictl/minictl/cmd/internal/datapath"
	"github.com/minictl/minictl/cmd/internal/feed"
	"github.com/minictl/minictl/cmd/internal/ingress"
	"github.com/minictl/minictl/cmd/internal/inventory"
	"github.com/minictl/minictl/cmd/internal/leases"
	"github.com/minictl/minictl/cmd/internal/networks"
	"github.com/minictl/minictl/cmd/internal/publish"
	"github.com/minictl/minictl/cmd/internal/quorum"
)

// Cluster is this host's cluster, which may be a cluster of one.
type Cluster interface {
	ID() string
	Epoch() string
	Clustered() bool
	Self() cluster.Node
	Members() []cluster.Member
	Store() store.Store
	ExternalStore() string
}

// Membership lets hosts enter and leave.
type Membership interface {
	Token(ctx context.Context, rotate bool) (string, time.Time, error)
	Init(ctx context.Context, o cluster.InitOptions) error
	Join(ctx context.Context, o cluster.JoinOptions) error
	Leave(ctx context.Context, force bool) error
	Remove(ctx context.Context, node string, force bool) error
}

// Health reports who leads the cluster, or why no host does.
type Health interface {
	Leader() (cluster.NodeID, bool)
	Standing() cluster.Standing
	Lags(ctx context.Context) map[cluster.NodeID]uint64
	Stopped() error
	StoreError() error
}

// Recovery reunites a cluster, or continues it without lost hosts.
type Recovery interface {
	Recoverable(ctx context.Context) (cluster.Recovery, error)
	Recover(ctx context.Context) error
	Rejoin(ctx context.Context, via string) error
	Accept(ctx context.Context, node string) error
	Find(ctx context.Context, node, addr string) error
	Backup(ctx context.Context) (cluster.Backup, error)
	Restore(ctx context.Context, b cluster.Backup, o cluster.InitOptions) error
}

// Trust manages the cluster's certificate authority.
type Trust interface {
	Authority(ctx context.Context) (*x509.Certificate, error)
	RotateAuthority(ctx context.Context) error
	FinishRotation(ctx context.Context) error
	Rotation(ctx context.Context) (under bool, waiting []string, err error)
}

// Config is what [Members] is built from.
type Config struct {
	Witness bool // this host only votes

	Cluster    Cluster
	Membership Membership
	Health     Health
	Recovery   Recovery
	Trust      Trust

	Events     *feed.Feed
	Quorum     *quorum.Quorum
	Leases     *leases.Leases
	Containers *inventory.Inventory
	Networks   *networks.Networks
	Publisher  *publish.Publisher
	Ingress    *ingress.Ingress
	DataPath   *datapath.DataPath

	// StopAll stops containers, for a forced leave.
	StopAll func(ctx context.Context, containers []*inventory.Container) error
	// Repaired says what has been repaired in this host's kernel, or returns "".
	Repaired func() string
}

// Members is the API's back end for the cluster.
type Members struct {
	cfg  Config
	wake background.Wakeup
}

// New returns the Members of a host.
func New(cfg Config) *Members { return &Members{cfg: cfg, wake: background.NewWakeup()} }

// Clustered reports whether this host is in a cluster that others can join.
func (ms *Members) Clustered() bool { return ms.cfg.Cluster.Clustered() }

// Changed has Run compare the nodes now.
func (ms *Members) Changed() { ms.wake.Send() }
