// Package host assembles the packages that make up one host, and orders what concerns several of them: the restore after a
// restart, and a change of members. It has no rules of its own, and gets the kernel, containerd and the cluster from package
// daemon, or their fakes from package hosttest.
package host

import (
	"context"
	"errors"
	"fmt"
	"log/slog"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/host/engine"
	"github.com/minictl/minictl/cmd/internal/host/members"
	"github.com/minictl/minictl/cmd/internal/host/network/admission"
	"github.com/minictl/minictl/cmd/internal/host/network/announce"
	"github.com/minictl/minictl/cmd/internal/host/network/backends"
	"github.com/minictl/minictl/cmd/internal/host/network/catalog"
	"github.com/minictl/minictl/cmd/internal/host/network/datapath"
	"github.com/minictl/minictl/cmd/internal/host/network/departures"
	"github.com/minictl/minictl/cmd/internal/host/network/directory"
	"github.com/minictl/minictl/cmd/internal/host/network/discovery"
	"github.com/minictl/minictl/cmd/internal/host/network/endpoints"
	"github.com/minictl/minictl/cmd/internal/host/network/hostaccess"
	"github.com/minictl/minictl/cmd/internal/host/network/hubs"
	"github.com/minictl/minictl/cmd/internal/host/network/ingress"
	"github.com/minictl/minictl/cmd/internal/host/network/leases"
	"github.com/minictl/minictl/cmd/internal/host/network/networks"
	"github.com/minictl/minictl/cmd/internal/host/network/outside"
	"github.com/minictl/minictl/cmd/internal/host/network/ports"
	"github.com/minictl/minictl/cmd/internal/host/network/repair"
	"github.com/minictl/minictl/cmd/internal/host/quorum"
	"github.com/minictl/minictl/cmd/internal/host/state/eventlog"
	"github.com/minictl/minictl/cmd/internal/host/state/inventory"
	"github.com/minictl/minictl/cmd/internal/host/sysinfo"
	"github.com/minictl/minictl/cmd/internal/pkg/background"
	"github.com/minictl/minictl/cmd/internal/pkg/undo"
)

// Host is the assembled packages, each listed after those that it uses.
type Host struct {
	Events     *eventlog.Feed
	Containers *inventory.Inventory
	Quorum     *quorum.Quorum
	Catalog    *catalog.Catalog
	Directory  *directory.Directory
	Admission  *admission.Validator
	Outside    *outside.Block
	Leases     *leases.Leases
	Tunnel     *datapath.Tunnel
	Networks   *networks.Networks
	Ports      *ports.Ports
	Names      *discovery.Names
	Departures *departures.Watcher
	Announcer  *announce.Announcer
	Ingress    *ingress.Ingress
	Backends   *backends.Backends
	Endpoints  *endpoints.Endpoints
	Reconciler *leases.Reconciler
	DataPath   *datapath.DataPath
	Hubs       *hubs.Enforcer
	Repairer   *repair.Repairer
	HostAccess *hostaccess.Access
	Engine     *engine.Engine
	Members    *members.Members
	System     *sysinfo.System

	ServiceLeases *leases.ServiceLeases // for the leader

	// Edge is built from the above, and so may be set between New and Restore.
	Edge Edge
	// WithdrawFromDNS is members.Config.WithdrawFromDNS. It may be set likewise.
	WithdrawFromDNS func(ctx context.Context) error

	cfg        Config
	id         string
	background *background.Group
}

// New assembles a host without containers. Restore or RunWitness must be called before it serves requests.
func New(cfg Config) (*Host, error) {
	id, err := cfg.State.Identity()
	if err != nil {
		return nil, err
	}

	h := &Host{Events: cfg.Events, Edge: noEdge{}, cfg: cfg, id: id, background: background.NewGroup()}
	if err := h.buildRecords(); err != nil {
		h.background.Stop()
		return nil, err
	}

	h.buildNetworks()
	h.buildEndpoints()
	h.buildUpkeep()
	h.buildCommands()
	return h, nil
}

// Restore takes over what an earlier daemon left, removes what belongs to nothing, and starts the background work.
// The resolver holds queries back until Names.Release.
func (h *Host) Restore(ctx context.Context) error {
	h.Edge.Restore(ctx)
	if err := h.load(ctx); err != nil {
		return err
	}

	h.Engine.Restorer.Restore(ctx)
	if err := h.Ingress.Restore(ctx); err != nil {
		h.log("ingress").Error("restore services' ports", "err", err)
	}

	if err := h.sweep(ctx); err != nil {
		return err
	}

	h.background.Loop(h.Reconciler.Run)
	h.background.Loop(h.Members.Run)
	h.background.Loop(h.DataPath.FollowRoutes)
	h.background.Loop(h.DataPath.FollowMTU)
	h.background.Loop(h.DataPath.FollowTunnel)
	h.background.Loop(h.Repairer.Run)
	h.background.Loop(h.Repairer.ShareConnections)
	h.background.Loop(h.HostAccess.Run)
	h.background.Loop(h.Outside.Follow)
	h.background.Loop(h.Hubs.Follow)
	h.background.Loop(h.Names.Run)
	h.background.Loop(h.Departures.Run)
	h.background.Loop(h.cfg.Volumes.Runs.Watch)
	h.background.Loop(h.cfg.Volumes.FileSystems.Maintain)
	h.background.Loop(func(ctx context.Context) { h.Admission.Run(ctx, h.DataPath.RecordsChanged) })
	h.background.Loop(func(ctx context.Context) {
		h.Directory.Follow(ctx, h.log("directory"), h.cfg.LocalStore.Steady(), h.servicesChanged)
	})

	h.Networks.Restored()
	h.Engine.Lifecycle.StartAtBoot()
	h.background.Loop(h.Networks.Plugins.Run)
	h.background.Loop(h.Networks.PerHost.RemoveOrphans)
	h.background.Loop(h.Ingress.Run)
	h.Edge.Restored()
	return nil
}

// load reads the stored networks, services, containers and volumes.
func (h *Host) load(ctx context.Context) error {
	if err := h.Networks.Local.Load(); err != nil {
		return err
	}

	h.Directory.Load(ctx, h.log("directory"), h.cfg.LocalStore.Steady())
	h.Hubs.Load(ctx)
	h.cfg.Resolver.Hold()
	h.cfg.Firewall.Hold() // the old rules keep serving until every port is restored
	if err := h.cfg.Firewall.UpdateTransit(ctx); err != nil {
		return err
	}
	if _, err := h.Outside.Apply(ctx); err != nil {
		return err
	}

	// Before the containers are known: their rules for services must not be rewritten before they are adopted.
	if err := errors.Join(h.DataPath.Apply(ctx), h.Admission.Block(ctx)); err != nil {
		return err
	}

	if err := h.Containers.Load(); err != nil {
		return err
	}
	if err := h.cfg.Volumes.Restore(h.Containers.Records()); err != nil {
		return err
	}
	return h.Networks.Restore(ctx)
}

// sweep removes what a crash between creating something and recording it has left.
func (h *Host) sweep(ctx context.Context) error {
	h.Networks.Attachments.SweepEndpoints(ctx) // while their sandboxes exist
	h.Engine.Restorer.Sweep(ctx)
	h.Endpoints.SweepSandboxes()
	h.Networks.Attachments.Sweep(ctx)
	h.HostAccess.Restored(ctx) // before Sync, which would otherwise drop the rules for the devices that exist
	if err := h.cfg.Firewall.Sync(ctx); err != nil {
		return fmt.Errorf("write the firewall's rules: %w", err)
	}
	h.HostAccess.Repair(ctx) // adds the missing devices, now that their rules are in force

	h.cfg.Volumes.Sweep(h.Containers.Exists)
	h.Announcer.WithdrawStale(ctx, h.Ingress.Endpoint())
	return nil
}

// RunWitness takes the place of Restore on a witness. It joins the cluster unless the host is a member already.
func (h *Host) RunWitness(ctx context.Context, req api.ClusterJoinRequest) error {
	if !h.Members.Clustered() {
		if _, err := h.Members.ClusterJoin(ctx, req); err != nil {
			return err
		}
	}

	// After a recovery the others wait for its report, and it may know networks that they do not.
	h.background.Loop(h.Reconciler.Run)
	return nil
}

// MembersChanged is called when a member has joined, left or failed. With an external store that can be this host itself.
func (h *Host) MembersChanged() {
	h.Names.MembersChanged()
	h.Admission.MembersChanged()
	h.Members.Changed()
	h.Ingress.Wake()
	h.Networks.Plugins.MembersChanged()
	h.Edge.MembersChanged()

	life := h.background.Context()
	ctx, cancel := context.WithTimeout(life, undo.Timeout)
	defer cancel()

	h.Reconciler.MembersChanged(ctx)
	if err := h.DataPath.MembersChanged(ctx); err != nil && life.Err() == nil {
		h.log("datapath").Error("follow the members", "err", err)
	}
}

// Close stops the background work. Containers keep running, and the next daemon takes them over.
func (h *Host) Close() {
	h.background.Stop()
	h.Engine.Health.SaveHealth()
}

func (h *Host) log(component string) *slog.Logger { return h.cfg.Log.With("component", component) }
