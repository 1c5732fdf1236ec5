// Package quorum is what commands need around a write to the cluster's store: when to give up waiting for a leader, what to
// tell the user then, and how long to wait for the other hosts afterwards.
package quorum

import (
	"context"
	"log/slog"
	"time"

	"github.com/minictl/minictl/cluster"
	"github.com/minictl/minictl/cmd/internal/host/quorum/summary"
)

// syncTimeout bounds the wait for other hosts to apply a write. A busy host may stand still for a second.
const syncTimeout = 1500 * time.Millisecond

// Cluster knows this host and the other members.
type Cluster interface {
	Clustered() bool
	Self() cluster.Node
	Members() []cluster.Member
	Status() cluster.Status
}

// LocalStore is this host's copy of the cluster's store.
type LocalStore interface {
	WithLeader(ctx context.Context, doubt time.Duration) (context.Context, context.CancelFunc)
	Synced(ctx context.Context) error
	ScaleTimeout(onLAN time.Duration) time.Duration
}

// Quorum answers for one cluster.
type Quorum struct {
	log        *slog.Logger
	cluster    Cluster
	localStore LocalStore
}

// New returns the Quorum of a cluster.
func New(log *slog.Logger, c Cluster, r LocalStore) *Quorum {
	return &Quorum{log: log, cluster: c, localStore: r}
}

// View returns what this host currently knows of its cluster.
func (q *Quorum) View() summary.View {
	c := q.cluster
	return summary.View{
		Clustered: c.Clustered(),
		Self:      c.Self(),
		Members:   c.Members(),
		Status:    c.Status(),
		Refused:   c.Status().Refused,
		Now:       time.Now(),
	}
}

// WithLeader returns a context for requests to the store. It ends once it is clear that there is no leader.
func (q *Quorum) WithLeader(ctx context.Context) (context.Context, context.CancelFunc) {
	return q.localStore.WithLeader(ctx, cluster.LongLeaderWait)
}

// Explain turns an error of the store into one for the user: which hosts are missing, and what to do.
func (q *Quorum) Explain(what string, err error) error { return q.View().Explain(what, err) }

// Synced waits briefly until the live hosts have applied the last write. A lagging host catches up later, which is no error.
func (q *Quorum) Synced(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, q.localStore.ScaleTimeout(syncTimeout))
	defer cancel()

	if err := q.localStore.Synced(ctx); err != nil {
		q.log.Warn("some hosts have not seen the change yet", "err", err)
	}
	return nil
}
