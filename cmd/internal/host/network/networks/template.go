package networks

import (
	"context"
	"encoding/json"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"time"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/types/events"
	"github.com/moby/moby/api/types/network"

	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cmd/internal/api/apierror"
	"github.com/minictl/minictl/cmd/internal/host/network/catalog"
	"github.com/minictl/minictl/cmd/internal/host/quorum"
)

// orphanRetry is the delay before RemoveOrphans tries again, for example because a network was in use or there was no
// leader.
const orphanRetry = 10 * time.Second

// PerHost manages networks that have a local driver and swarm scope. The cluster stores a template of such a network,
// from which each host creates its own local network, called an instance.
type PerHost struct {
	log     *slog.Logger
	catalog *catalog.Catalog
	quorum  *quorum.Quorum
	store   store.Store

	events  *Events
	drivers *Drivers
	local   *Local
	global  *Global
	parser  *requestParser
}

// parse validates a create request and returns the network's record. For a config-only or per-host network, the record
// is a template: it stores the request, and has no kernel objects.
func (rp *requestParser) parse(ctx context.Context, req network.CreateRequest) (*catalog.Network, error) {
	if err := catalog.CheckConfig(req); err != nil {
		return nil, err
	}
	if req.ConfigOnly {
		req.Driver = "" // the network created with --config-from chooses the driver
	}

	n, err := rp.newNetwork(ctx, req)
	switch {
	case err != nil:
		return nil, err
	case n.PerHost() && rp.drivers.usesPlugins(n):
		return nil, perHostPlugin(n)
	case n.PerHost() || req.ConfigOnly:
		n.MakeTemplate(req)
	case n.ConfigFrom != "":
		return rp.configured(ctx, req)
	}
	return n, nil
}

// configured returns the record for a request, after applying the config-only network named by --config-from, if any.
func (rp *requestParser) configured(ctx context.Context, req network.CreateRequest) (*catalog.Network, error) {
	req.Options = maps.Clone(req.Options)
	req, err := rp.catalog.Configured(req)
	if err != nil {
		return nil, err
	}
	return rp.newNetwork(ctx, req)
}

func perHostPlugin(n *catalog.Network) error {
	return apierror.Unsupported("minictl does not support --ipam-driver for %s networks of the scope swarm", n.Driver)
}

// createConfig stores a config-only network.
func (l *Local) createConfig(ctx context.Context, n *catalog.Network) error {
	if err := l.claimName(ctx, n); err != nil {
		return err
	}
	defer l.unclaimName(n)

	return l.catalog.Keep(n)
}

// removeConfig removes a config-only network, unless a local network was created from it.
func (l *Local) removeConfig(n *catalog.Network) error {
	for _, user := range l.catalog.Local() {
		if user.ConfigFrom == n.Name {
			return apierror.Forbidden("configuration network %q is in use by network %s", n.Name, user.Name)
		}
	}
	return l.catalog.Forget(n)
}

// create stores the template of a per-host network in the cluster's store.
func (ph *PerHost) create(ctx context.Context, n *catalog.Network) error {
	return ph.global.commitSynced(ctx, "create network "+n.Name, func(ctx context.Context) (store.Txn, error) {
		cond, err := ph.catalog.Generation(ctx)
		if err != nil {
			return store.Txn{}, ph.quorum.Explain("create network "+n.Name, err)
		}

		global, _, err := ph.catalog.Global(ctx, true)
		if err != nil {
			return store.Txn{}, ph.quorum.Explain("create network "+n.Name, err)
		}
		if err := ph.global.checkClusterName(ctx, n, global); err != nil {
			return store.Txn{}, err
		}

		value, err := json.Marshal(n)
		ops := []store.Op{{Key: catalog.KeyPerHost + n.ID, Value: value}, {Key: catalog.KeyNetworks, Value: []byte(n.ID)}}
		return store.Txn{If: []store.Cond{cond}, Then: ops}, err
	})
}

// checkClusterName refuses a name that a global, per-host or local network has.
func (g *Global) checkClusterName(ctx context.Context, n *catalog.Network, global []*catalog.Network) error {
	perHost, err := g.catalog.PerHost(ctx, true)
	if err != nil {
		return g.quorum.Explain("create network "+n.Name, err)
	}
	return catalog.CheckName(slices.Concat(global, perHost, g.catalog.Local()), n.Name)
}

// remove deletes the template and this host's instance. Other hosts delete their instances in RemoveOrphans.
func (ph *PerHost) remove(ctx context.Context, n *catalog.Network) error {
	return ph.global.commitSynced(ctx, "remove network "+n.Name, func(ctx context.Context) (store.Txn, error) {
		unused, err := ph.global.leftByServices(ctx, n)
		if instance := ph.catalog.LocalByID(n.ID); err == nil && instance != nil {
			err = ph.local.remove(ctx, instance)
			if errdefs.IsNotFound(err) { // another request has removed the instance, but perhaps not the template
				err = nil
			}
		}
		return store.Txn{If: []store.Cond{unused}, Then: []store.Op{{Key: catalog.KeyPerHost + n.ID, Delete: true}}}, err
	})
}

// commitSynced calls commit, and then waits briefly for the live hosts to apply the change. It fails if the cluster has
// no leader.
func (g *Global) commitSynced(ctx context.Context, what string, plan func(context.Context) (store.Txn, error)) error {
	ctx, cancel := g.quorum.WithLeader(ctx)
	defer cancel()

	if err := g.commit(ctx, what, func() (store.Txn, error) { return plan(ctx) }); err != nil {
		return err
	}
	return g.quorum.Synced(ctx)
}

// Instance returns this host's instance of the per-host network n, and creates the instance on first use. A network
// that is not a template is returned unchanged.
func (ph *PerHost) Instance(ctx context.Context, n *catalog.Network) (*catalog.Network, error) {
	if !n.Template() {
		return n, nil
	}
	if n.ConfigOnly() {
		return nil, apierror.Forbidden("cannot create endpoint on configuration-only network %s", n.Name)
	}

	instance, err := ph.parser.configured(ctx, *n.Request)
	if err != nil {
		return nil, fmt.Errorf("set up network %s: %w", n.Name, err)
	}
	if ph.drivers.usesPlugins(instance) {
		return nil, perHostPlugin(instance)
	}

	instance.ID, instance.Created = n.ID, n.Created
	if err := ph.local.create(ctx, instance); err != nil {
		if made := ph.catalog.LocalByID(n.ID); made != nil { // a concurrent call has created the instance
			return made, nil
		}
		return nil, fmt.Errorf("set up network %s: %w", n.Name, err)
	}

	ph.events.Publish(instance, events.ActionCreate)
	return instance, nil
}

// RemoveOrphans removes this host's instances of networks that the cluster no longer has, until ctx ends.
func (ph *PerHost) RemoveOrphans(ctx context.Context) {
	changes, err := ph.store.Watch(ctx, catalog.KeyPerHost)
	if err != nil {
		return // the cluster is closed
	}

	var retry <-chan time.Time
	for {
		select {
		case <-ctx.Done():
			return
		case <-retry:
		case _, open := <-changes:
			if !open {
				return
			}
		}

		for _, n := range ph.catalog.Local() {
			if err := ph.removeOrphan(ctx, n); err != nil {
				ph.log.Debug("remove a per-host network later", "network", n.Name, "err", err)
				retry = time.After(orphanRetry)
			}
		}
	}
}

// removeOrphan removes n if it is an instance and the leader confirms that its template no longer exists.
func (ph *PerHost) removeOrphan(ctx context.Context, n *catalog.Network) error {
	if !n.PerHost() {
		return nil
	}

	ctx, cancel := ph.quorum.WithLeader(ctx)
	defer cancel()
	if _, exists, err := store.Get(ctx, ph.store, catalog.KeyPerHost+n.ID, true); exists || err != nil {
		return err
	}

	if err := ph.local.remove(ctx, n); err != nil {
		return err
	}
	ph.events.Publish(n, events.ActionDestroy)
	return nil
}
