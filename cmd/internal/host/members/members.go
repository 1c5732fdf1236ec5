// Package members implements the cluster and node commands: init, join, leave, roles, status, recovery and backups.
//
// Package cluster does the work between hosts. This package adds what it means for this host's networks and containers, and
// docker's forms and texts.
package members

import (
	"context"
	"crypto/x509"
	"time"

	"github.com/minictl/minictl/cluster"
	"github.com/minictl/minictl/cluster/data/kinds"
	"github.com/minictl/minictl/cluster/data/machine"
	"github.com/minictl/minictl/cluster/feature/readmit"
	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cmd/internal/host/engine"
	"github.com/minictl/minictl/cmd/internal/host/network/announce"
	"github.com/minictl/minictl/cmd/internal/host/network/datapath"
	"github.com/minictl/minictl/cmd/internal/host/network/ingress"
	"github.com/minictl/minictl/cmd/internal/host/network/leases"
	"github.com/minictl/minictl/cmd/internal/host/network/networks"
	"github.com/minictl/minictl/cmd/internal/host/network/repair"
	"github.com/minictl/minictl/cmd/internal/host/quorum"
	"github.com/minictl/minictl/cmd/internal/host/state/eventlog"
	"github.com/minictl/minictl/cmd/internal/host/state/inventory"
	"github.com/minictl/minictl/cmd/internal/services/rejoin"
	"github.com/minictl/minictl/runtime/wait"
)

// Cluster is this host's cluster, which may be a cluster of one.
type Cluster interface {
	ID() string
	Epoch() string
	Clustered() bool
	Self() cluster.Node
	Members() []cluster.Member
	Status() cluster.Status
	Standing() machine.Standing
	ExternalStore() string
	Echo(id cluster.NodeID) cluster.Echo
}

// Membership lets hosts enter and leave.
type Membership interface {
	Init(ctx context.Context, o cluster.InitOptions) error
	Join(ctx context.Context, o cluster.JoinOptions) error
	Advertise(ctx context.Context, o cluster.InitOptions) error
	Leave(ctx context.Context, force bool) error
	Remove(ctx context.Context, node string, force bool) error
}

// LocalStore is this host's copy of the store. It reports who leads the cluster, or why no host does.
type LocalStore interface {
	Store() store.Store
	Kinds() kinds.Table
	Leader() (cluster.NodeID, bool)
	Lags(ctx context.Context) map[cluster.NodeID]uint64
	Stopped() error
	StoreError() error
}

// Recovery reunites a cluster, or continues it without lost hosts.
type Recovery interface {
	Recoverable(ctx context.Context) (cluster.RecoveryPlan, error)
	Recover(ctx context.Context) error
	Preview(ctx context.Context, token, via string, work readmit.Work) (readmit.Preview, error)
	Rejoin(ctx context.Context, via string) error
	RejoinWithToken(ctx context.Context, token, addr string) error
	Accept(ctx context.Context, node string) error
	Find(ctx context.Context, node, addr string) error
	Backup(ctx context.Context) (cluster.Backup, error)
	PlanRestore(ctx context.Context, b cluster.Backup, o cluster.InitOptions) (cluster.Node, error)
	Restore(ctx context.Context, b cluster.Backup, o cluster.InitOptions) error
}

// Trust manages the cluster's certificate authority and join tokens.
type Trust interface {
	Token(ctx context.Context, role cluster.Role, rotate bool) (string, time.Time, error)
	Authority(ctx context.Context) (*x509.Certificate, error)
	RotateAuthority(ctx context.Context) error
	FinishRotation(ctx context.Context) error
	Rotation(ctx context.Context) (under bool, waiting []string, err error)
	Exposed(ctx context.Context) []string
}

// Roles promotes and demotes nodes.
type Roles interface {
	Check(id cluster.NodeID, role cluster.Role) error
	Set(ctx context.Context, id cluster.NodeID, role cluster.Role) (confirmed bool, err error)
}

// Config is what [Members] is built from.
type Config struct {
	Witness bool // this host only votes

	Cluster    Cluster
	Membership Membership
	LocalStore LocalStore
	Recovery   Recovery
	Trust      Trust
	Roles      Roles
	Clones     Clones
	Encryption Encryption

	Events     *eventlog.Feed
	Quorum     *quorum.Quorum
	Leases     *leases.Leases
	Containers *inventory.Inventory
	Networks   *networks.Networks
	Announcer  *announce.Announcer
	Ingress    *ingress.Ingress
	DataPath   *datapath.DataPath
	Tunnel     *datapath.Tunnel
	Lifecycle  *engine.Lifecycle
	Repairer   *repair.Repairer
	Dropped    *rejoin.Record

	Disown func() error // see the methods of volumes.Volumes and networks.Plugins
	// CheckCopies returns an error if the cluster needs the copies of volumes that this host keeps. It is nil on a witness.
	CheckCopies func(context.Context) error

	// SetLeaving keeps replicas off this host, and has those that end count as shut down.
	SetLeaving func(ctx context.Context, on bool)
	// EndProxy ends the proxy for routes until resume is called, which must be also after an error.
	EndProxy func(ctx context.Context) (resume func(), err error)
	// WithdrawFromDNS returns once the DNS records that the cluster keeps lead no visitor to this host.
	WithdrawFromDNS func(ctx context.Context) error
}

// Members is the API's back end for the cluster.
type Members struct {
	cfg  Config
	wake wait.Wakeup
}

// New returns the Members of a host.
func New(cfg Config) *Members { return &Members{cfg: cfg, wake: wait.NewWakeup()} }

// Clustered reports whether this host is in a cluster that others can join.
func (ms *Members) Clustered() bool { return ms.cfg.Cluster.Clustered() }

// Changed has Run compare the nodes now.
func (ms *Members) Changed() { ms.wake.Send() }
