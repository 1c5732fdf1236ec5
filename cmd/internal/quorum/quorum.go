// Package quorum is what commands need around a write to the cluster's store: when to give up waiting for a leader, what to
// tell the user then, and how long to wait for the other hosts afterwards.
package quorum

import (
	"context"
	"log/slog"
	"time"

	"github.com/minictl/minictl/cluster"
	"github.com/minictl/minictl/cmd/internal/standing"
)

// syncTimeout bounds the wait for other hosts to apply a write.
const syncTimeout = 500 * time.Millisecond

// Cluster is this host's view of its cluster.
type Cluster interface {
	Clustered() bool
	Self() cluster.Node
	Members() []cluster.Member
	Standing() cluster.Standing
	Refused() string
	WithLeader(ctx context.Context, doubt time.Duration) (context.Context, context.CancelFunc)
	Synced(ctx context.Context) error
}

// Quorum answers for one cluster.
type Quorum struct {
	log     *slog.Logger
	cluster Cluster
}

// New returns the Quorum of a cluster.
func New(log *slog.Logger, c Cluster) *Quorum { return &Quorum{log: log, cluster: c} }

// View returns what this host currently knows of its cluster.
func (q *Quorum) View() standing.View {
	c := q.cluster
	return standing.View{
		Clustered: c.Clustered(),
		Self:      c.Self(),
		Members:   c.Members(),
		Standing:  c.Standing(),
		Refused:   c.Refused(),
		Now:       time.Now(),
	}
}

// WithLeader returns a context for requests to the store. It ends once it is clear that there is no leader.
func (q *Quorum) WithLeader(ctx context.Context) (context.Context, context.CancelFunc) {
	return q.cluster.WithLeader(ctx, cluster.Patient)
}

// Explain turns an error of the store into one for the user: which hosts are missing, and what to do.
func (q *Quorum) Explain(what string, err error) error { return q.View().Explain(what, err) }

// Synced waits briefly until the live hosts have applied the last write. A lagging host catches up later, which is no error.
func (q *Quorum) Synced(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, syncTimeout)
	defer cancel()

	if err := q.cluster.Synced(ctx); err != nil {
		q.log.Warn("some hosts have not seen the change yet", "err", err)
	}
	return nil
}
