package cluster

import (
	"context"
	"time"

	"github.com/minictl/minictl/cluster/presence"
	"github.com/minictl/minictl/cluster/records"
)

// Record is one endpoint on a global network.
type Record = records.Record

// Service is an endpoint's role in a service.
type Service = records.Service

// Port is a port published on all hosts, with the number of containers that serve it on one host.
type Port = records.Port

// Owned is a record with its owner and tunnel endpoint.
type Owned = presence.Owned

// ErrStarting is returned to members whose request needs a running engine. In particular, it keeps them from assuming
// that this host has applied their records.
var ErrStarting = presence.ErrStarting

// Publish changes this host's records and waits until every live member has applied the change or ctx ends. missing
// names the members that have not; see [presence.Replicator.Publish].
func (c *Cluster) Publish(ctx context.Context, put []Record, del []string) (missing []string, err error) {
	return c.presence.Publish(ctx, put, del)
}

// Records returns a network's endpoints on all members, sorted by address.
func (c *Cluster) Records(network string) []Owned { return c.presence.Records(network) }

// OwnRecords returns the records that this host has published and not withdrawn. They survive a restart, so a starting
// daemon must compare them with what is running.
func (c *Cluster) OwnRecords() []Record { return c.presence.Own() }

// CaughtUp waits until every other member has sent its current records or is known to be gone.
func (c *Cluster) CaughtUp(ctx context.Context) error { return c.presence.CaughtUp(ctx) }

// RecordAges returns how long each live member, by name, has lacked a change to this host's records.
func (c *Cluster) RecordAges() map[string]time.Duration { return c.presence.Ages() }
