// Package announce tells the other hosts about this host's endpoints. Their records are what makes a container's name resolve,
// and its address reachable, everywhere. Package datapath applies the records that other hosts publish.
package announce

import (
	"context"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"time"

	"github.com/minictl/minictl/cluster"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/host/state"
	"github.com/minictl/minictl/cmd/internal/host/state/inventory"
	"github.com/minictl/minictl/cmd/internal/pkg/background"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/runtime/container"
)

// publishTimeout limits the wait for other hosts to confirm an endpoint's record. A busy host may stall for a second. A
// dead host costs this wait only once, because the next Publish does not wait for a host that is already late.
const publishTimeout = 1500 * time.Millisecond

// probeDelay is far longer than a leader normally takes to assign an address.
const probeDelay = 100 * time.Millisecond

// Cluster knows this host and the other members.
type Cluster interface {
	Self() cluster.Node
	Members() []cluster.Member
	ScaleTimeout(onLAN time.Duration) time.Duration
}

// Records holds the endpoint records of all hosts.
type Records interface {
	Records(network string) []cluster.Owned
	Own() []cluster.Record
	Publish(ctx context.Context, put []cluster.Record, del []string) (missing []string, err error)
	ProbeMembers(ctx context.Context, timeout time.Duration)
}

// Names is the cache of DNS names that are derived from records.
type Names interface {
	Invalidate(endpoints []state.Endpoint)
	RecordsChanged(keys []string)
}

// Config holds the dependencies of an [Announcer].
type Config struct {
	Log        *slog.Logger
	Background *background.Group
	Containers *inventory.Inventory
	Cluster    Cluster
	Records    Records
	Names      Names

	// RecordKeyOf returns the key of an endpoint's network in the records, or "" if the endpoint has no record.
	RecordKeyOf func(state.Endpoint) string
	// Changed is told the networks on which this host's records have changed.
	Changed func(networks []string)
	// InConflict reports whether another holder has an endpoint's address. Such an endpoint is not published.
	InConflict func(endpointID string) bool
}

// Announcer publishes this host's records.
type Announcer struct{ cfg Config }

// New returns the Announcer of a host.
func New(cfg Config) *Announcer { return &Announcer{cfg: cfg} }

// Records returns the records of a container's endpoints, with the service that it serves on each.
func (an *Announcer) Records(spec *container.Spec, endpoints []state.Endpoint, serves *state.Service) []cluster.Record {
	var listed map[string][]string
	if c, err := an.cfg.Containers.Find(spec.ID); err == nil {
		listed = c.Status().Listed
	}

	var out []cluster.Record
	for _, ep := range endpoints {
		key := an.cfg.RecordKeyOf(ep)
		if key == "" || len(ep.Addresses()) == 0 { // plugins may assign no address
			continue
		}

		r := ep.Record(key, spec.ID, spec.Name)
		if !ep.OnGateway() {
			r.ReplicaOf, _ = object.ServiceOf(spec)
			r.Stack = spec.Config.Labels[api.LabelStack]
			r.Service = serves.Record(ep.NetworkID)
			r.Names = slices.Concat(r.Names, listed[ep.NetworkID]) // as plain names
		}
		out = append(out, r)
	}
	return out
}

// IDs returns the IDs of records.
func IDs(records []cluster.Record) []string {
	var ids []string
	for _, r := range records {
		ids = append(ids, r.ID)
	}
	return ids
}

// Publish sends new and deleted records to every live host, and waits briefly for confirmation. It returns warnings for the
// user.
func (an *Announcer) Publish(ctx context.Context, put []cluster.Record, del []string) []string {
	put = slices.DeleteFunc(put, func(r cluster.Record) bool { return an.cfg.InConflict(r.ID) })
	if len(put)+len(del) == 0 {
		return nil
	}

	patience := an.cfg.Cluster.ScaleTimeout(publishTimeout)
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()

	var warnings []string
	if missing := an.Send(ctx, put, del); len(missing) > 0 {
		an.cfg.Log.Warn("some hosts do not have the endpoint's record yet", "nodes", strings.Join(missing, ","))
		warnings = append(warnings, fmt.Sprintf("%s did not confirm the container's address within %s; names may resolve there a moment later",
			strings.Join(missing, ", "), patience))
	}

	if names := an.Unattended(put); len(names) > 0 {
		warnings = append(warnings, fmt.Sprintf("minictl's daemon is not running on %s: the containers there may not reach this one until it is",
			strings.Join(names, ", ")))
	}
	return warnings
}

// ProbeIfSlow probes the members, unless done is called within probeDelay. Call it before a request to the leader that
// precedes a Publish. A newly partitioned host then waits for the leader and for the other hosts at the same time,
// instead of one after the other.
func (an *Announcer) ProbeIfSlow() (done func()) {
	timer := time.AfterFunc(an.cfg.Cluster.ScaleTimeout(probeDelay), func() {
		an.cfg.Records.ProbeMembers(an.cfg.Background.Context(), an.cfg.Cluster.ScaleTimeout(publishTimeout))
	})
	return func() { timer.Stop() }
}

// Send is Publish with the caller's deadline. It returns the hosts that have not confirmed.
func (an *Announcer) Send(ctx context.Context, put []cluster.Record, del []string) (missing []string) {
	put = slices.DeleteFunc(slices.Clone(put), func(r cluster.Record) bool { return an.cfg.InConflict(r.ID) })
	var networks []string
	for _, r := range put {
		networks = append(networks, r.Network)
	}
	if len(del) > 0 { // the listing takes time for every endpoint
		for _, r := range an.cfg.Records.Own() {
			if slices.Contains(del, r.ID) {
				networks = append(networks, r.Network)
			}
		}
	}

	missing, err := an.cfg.Records.Publish(ctx, put, del)
	an.cfg.Names.RecordsChanged(networks) // a query may have cached a zone without the new records
	an.cfg.Changed(networks)
	if err != nil {
		an.cfg.Log.Warn("publish endpoints", "err", err)
	}
	return missing
}

// Unattended returns the hosts that have containers on the records' networks but no running daemon.
// Nothing writes forwarding rows for new endpoints there.
func (an *Announcer) Unattended(put []cluster.Record) []string {
	if len(put) == 0 {
		return nil
	}
	var names []string
	for _, m := range an.cfg.Cluster.Members() {
		here := func(r cluster.Record) bool {
			return slices.ContainsFunc(an.cfg.Records.Records(r.Network), func(o cluster.Owned) bool { return o.Owner == m.ID })
		}
		if m.State == cluster.DaemonDown && slices.ContainsFunc(put, here) {
			names = append(names, m.Name)
		}
	}
	return names
}

// Republish publishes a container's current records. c.Op must be held.
func (an *Announcer) Republish(ctx context.Context, c *inventory.Container) {
	spec, status := c.Spec(), c.Status()
	an.cfg.Names.Invalidate(status.Endpoints)
	an.Publish(ctx, an.Records(&spec, status.Endpoints, status.Serves), nil)
}

// RepublishAll publishes every container's records in the background, for a cluster that this host has just entered.
func (an *Announcer) RepublishAll() {
	for _, c := range an.cfg.Containers.All() {
		an.cfg.Background.Go(func() {
			c.Op.Lock() // a start in progress may have published before there were members
			defer c.Op.Unlock()
			an.Republish(an.cfg.Background.Context(), c)
		})
	}
}

// WithdrawStale deletes the records that an earlier daemon published for endpoints that no longer exist.
// The host's own endpoint, if not nil, is kept as well as the containers'.
func (an *Announcer) WithdrawStale(ctx context.Context, own *state.Endpoint) {
	live := map[string]bool{}
	if own != nil {
		live[own.ID] = true
	}

	for _, c := range an.cfg.Containers.All() {
		for _, ep := range c.Status().Endpoints {
			live[ep.ID] = true
		}
	}

	var gone []string
	for _, r := range an.cfg.Records.Own() {
		if !live[r.ID] {
			an.cfg.Log.Info("withdraw a stale endpoint record", "endpoint", r.ID, "container", r.Container)
			gone = append(gone, r.ID)
		}
	}
	an.Publish(ctx, nil, gone)
}

// Own returns the records that this host has published.
func (an *Announcer) Own() []cluster.Record { return an.cfg.Records.Own() }
