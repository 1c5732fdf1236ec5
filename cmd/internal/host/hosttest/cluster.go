package hosttest

import (
	"cmp"
	"context"
	"net/netip"
	"slices"
	"sync/atomic"
	"time"

	"github.com/minictl/minictl/cluster"
	"github.com/minictl/minictl/cluster/data/kinds"
	"github.com/minictl/minictl/cluster/data/machine"
	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cmd/internal/host"
	"github.com/minictl/minictl/cmd/internal/host/members"
	"github.com/minictl/minictl/cmd/internal/host/network/announce"
	"github.com/minictl/minictl/cmd/internal/services/control"
)

// Cluster is one host's view of a cluster. Its methods answer from its fields; those that no test needs panic.
type Cluster struct {
	host.LocalStore
	members.Membership
	members.Trust

	Node          cluster.Node
	Hosts         []cluster.Member
	Remote        []cluster.Owned  // returned for every network
	Published     []cluster.Record // as published
	BeforePublish func()
	Probes        atomic.Int32 // the calls of ProbeMembers

	NoLeader    bool
	InEpoch     string // default "1"
	Partitioned bool
	Stands      machine.Standing
	Unmerged    []cluster.Leftover

	store store.Store
}

func (c *Cluster) ID() string                            { return "cluster" }
func (c *Cluster) Epoch() string                         { return cmp.Or(c.InEpoch, "1") }
func (c *Cluster) Standing() machine.Standing            { return c.Stands }
func (c *Cluster) Clustered() bool                       { return true }
func (c *Cluster) RecoveryPending() bool                 { return c.Partitioned }
func (c *Cluster) Self() cluster.Node                    { return c.Node }
func (c *Cluster) Members() []cluster.Member             { return c.Hosts }
func (c *Cluster) Store() store.Store                    { return c.store }
func (c *Cluster) Steady() store.Store                   { return c.store }
func (c *Cluster) Echo(cluster.NodeID) cluster.Echo      { return cluster.Echo{} }
func (c *Cluster) ExternalStore() string                 { return "" }
func (c *Cluster) SetLeaving(context.Context, bool)      {}
func (c *Cluster) SetMTU(int)                            {}
func (c *Cluster) CaughtUp(context.Context) error        { return nil }
func (c *Cluster) Records(string) []cluster.Owned        { return slices.Clone(c.Remote) }
func (c *Cluster) Own() []cluster.Record                 { return slices.Clone(c.Published) }
func (c *Cluster) SetRoutes(_, _ []netip.Prefix)         {}
func (c *Cluster) Synced(context.Context) error          { return nil }
func (c *Cluster) Settled(context.Context, string) error { return nil }

// Kinds returns the daemon's kinds.
func (c *Cluster) Kinds() kinds.Table { return append(kinds.Base(), control.Kinds(nil)...) }

func (c *Cluster) WorkerNetworks() (networks []string) {
	for _, r := range c.Remote {
		if r.Worker && !slices.Contains(networks, r.Network) {
			networks = append(networks, r.Network)
		}
	}
	return networks
}

func (c *Cluster) Status() cluster.Status {
	return cluster.Status{HasLeader: !c.NoLeader, Since: time.Now()}
}

func (c *Cluster) ScaleTimeout(onLAN time.Duration) time.Duration { return onLAN }

func (c *Cluster) WithLeader(ctx context.Context, _ time.Duration) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancel(ctx)
	if c.NoLeader {
		cancel()
	}
	return ctx, cancel
}

func (c *Cluster) ProbeMembers(context.Context, time.Duration) { c.Probes.Add(1) }

func (c *Cluster) Publish(_ context.Context, put []cluster.Record, del []string) ([]string, error) {
	if c.BeforePublish != nil {
		c.BeforePublish()
	}

	c.Published = slices.DeleteFunc(c.Published, func(r cluster.Record) bool {
		return slices.Contains(del, r.ID) || slices.Contains(announce.IDs(put), r.ID)
	})
	c.Published = append(c.Published, put...)
	return nil, nil
}

func (c *Cluster) UnmergedNetworks(context.Context) ([]cluster.Leftover, error) {
	return c.Unmerged, nil
}

func (c *Cluster) MarkMerged(context.Context, []cluster.Leftover) error {
	c.Unmerged = nil
	return nil
}
