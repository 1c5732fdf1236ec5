package hosttest

import (
	"cmp"
	"context"
	"net/netip"
	"slices"
	"time"

	"github.com/minictl/minictl/cluster"
	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cmd/internal/host"
	"github.com/minictl/minictl/cmd/internal/publish"
)

// Cluster is one host's view of a cluster. Its methods answer from its fields; those that no test needs panic.
type Cluster struct {
	host.Cluster

	Node          cluster.Node
	Hosts         []cluster.Member
	Remote        []cluster.Owned  // returned for every network
	Own           []cluster.Record // as published
	BeforePublish func()

	NoLeader    bool
	InEpoch     string // default "1"
	Partitioned bool
	Unmerged    []cluster.BeforePair

	store store.Store
}

func (c *Cluster) ID() string                            { return "cluster" }
func (c *Cluster) Epoch() string                         { return cmp.Or(c.InEpoch, "1") }
func (c *Cluster) Clustered() bool                       { return true }
func (c *Cluster) Cautious() bool                        { return c.Partitioned }
func (c *Cluster) Self() cluster.Node                    { return c.Node }
func (c *Cluster) Members() []cluster.Member             { return c.Hosts }
func (c *Cluster) Store() store.Store                    { return c.store }
func (c *Cluster) ExternalStore() string                 { return "" }
func (c *Cluster) Refused() string                       { return "" }
func (c *Cluster) Records(string) []cluster.Owned        { return c.Remote }
func (c *Cluster) OwnRecords() []cluster.Record          { return slices.Clone(c.Own) }
func (c *Cluster) SetRoutes([]netip.Prefix)              {}
func (c *Cluster) Synced(context.Context) error          { return nil }
func (c *Cluster) Settled(context.Context, string) error { return nil }

func (c *Cluster) Standing() cluster.Standing {
	return cluster.Standing{HasLeader: !c.NoLeader, Since: time.Now()}
}

func (c *Cluster) WithLeader(ctx context.Context, _ time.Duration) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancel(ctx)
	if c.NoLeader {
		cancel()
	}
	return ctx, cancel
}

func (c *Cluster) Publish(_ context.Context, put []cluster.Record, del []string) ([]string, error) {
	if c.BeforePublish != nil {
		c.BeforePublish()
	}

	c.Own = slices.DeleteFunc(c.Own, func(r cluster.Record) bool {
		return slices.Contains(del, r.ID) || slices.Contains(publish.IDs(put), r.ID)
	})
	c.Own = append(c.Own, put...)
	return nil, nil
}

func (c *Cluster) Before(context.Context) ([]cluster.BeforePair, error) { return c.Unmerged, nil }

func (c *Cluster) ForgetBefore(context.Context, []cluster.BeforePair) error {
	c.Unmerged = nil
	return nil
}
