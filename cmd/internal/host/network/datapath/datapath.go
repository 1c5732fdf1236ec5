// Package datapath keeps this host's tunnels in step with the cluster. It applies the members and their endpoint records to
// the kernel, and announces this host's routes and MTU in return.
package datapath

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/netip"
	"strings"
	"sync"

	"github.com/minictl/minictl/cluster"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/host/network/backends"
	"github.com/minictl/minictl/cmd/internal/host/network/catalog"
	"github.com/minictl/minictl/cmd/internal/host/network/departures"
	"github.com/minictl/minictl/cmd/internal/host/network/discovery"
	"github.com/minictl/minictl/cmd/internal/host/network/ingress"
	"github.com/minictl/minictl/cmd/internal/host/network/networks"
	"github.com/minictl/minictl/cmd/internal/pkg/background"
	"github.com/minictl/minictl/netdriver"
	"github.com/minictl/minictl/netdriver/firewall"
)

// Cluster knows this host and the other members.
type Cluster interface {
	Clustered() bool
	Self() cluster.Node
	Members() []cluster.Member
}

// Announcer tells the other members about this host.
type Announcer interface {
	SetRoutes(routes, subnets []netip.Prefix)
	SetMTU(mtu int)
}

// Overlay is the driver with the tunnels.
type Overlay interface {
	SetDataPath(ctx context.Context, d netdriver.DataPath) error
}

// Config holds the dependencies of a [DataPath].
type Config struct {
	Log     *slog.Logger
	Witness bool // a witness has no data path

	Catalog    *catalog.Catalog
	Networks   *networks.Attachments
	Names      *discovery.Names
	Departures *departures.Watcher
	Backends   *backends.Backends
	Ingress    *ingress.Ingress
	Cluster    Cluster
	Announcer  Announcer
	Overlay    Overlay
	Firewall   *firewall.Firewall
	Tunnel     *Tunnel

	// Routes returns the prefixes that this host routes elsewhere.
	Routes func() ([]netip.Prefix, error)
	// RoutesChanged is told when the host's routes have changed. It does not block.
	RoutesChanged func()

	WatchRoutes background.Watch
	WatchLinks  background.Watch
}

// DataPath is this host's end of the tunnels.
type DataPath struct {
	cfg       Config
	rounds    background.Rounds // by networks
	appliedAs *cluster.Node     // this host, when MembersChanged last applied everything

	mu       sync.Mutex // held while the overlays change their path
	path     netdriver.DataPath
	made     int  // see tunnelState
	followed bool // all overlays have taken it
}

// New returns the DataPath of a host.
func New(cfg Config) *DataPath { return &DataPath{cfg: cfg} }

// Apply points the overlays at this host's current tunnel address, admits the members' packets, and applies all their records.
func (dp *DataPath) Apply(ctx context.Context) error {
	if dp.cfg.Witness {
		return nil
	}
	err := dp.setPath(ctx)

	dp.AnnounceRoutes() // leaving a cluster clears them
	return errors.Join(err, dp.admitMembers(ctx), dp.RecordsChanged(ctx, dp.cfg.Networks.Attached()))
}

// MembersChanged is Apply the first time, and whenever this host's own record has changed. Otherwise the records are left alone:
// RecordsChanged hears of those that another member's change affects. Calls must not overlap.
func (dp *DataPath) MembersChanged(ctx context.Context) (err error) {
	if self := dp.cfg.Cluster.Self(); dp.cfg.Witness || dp.appliedAs == nil || !dp.appliedAs.Equal(self) {
		dp.appliedAs, err = &self, dp.Apply(ctx)
	} else {
		err = errors.Join(dp.setPath(ctx), dp.admitMembers(ctx))
	}

	if err != nil {
		dp.appliedAs = nil
	}
	return err
}

// setPath sets the tunnel up, if there is to be one, and points the overlays at it or at the host's own address.
func (dp *DataPath) setPath(ctx context.Context) error {
	dp.mu.Lock()
	defer dp.mu.Unlock()

	was, made := dp.path, dp.made
	dp.path = netdriver.DataPath{}
	if tunnel := dp.cfg.Tunnel.apply(ctx); dp.cfg.Cluster.Clustered() {
		dp.path, dp.made = tunnel.dataPath(dp.cfg.Cluster.Self()), tunnel.made
	}

	if dp.followed && dp.path == was && dp.made == made {
		return nil // the driver would go through every endpoint
	}

	err := dp.cfg.Overlay.SetDataPath(ctx, dp.path)
	if dp.path.MTU != was.MTU {
		dp.cfg.Ingress.Wake() // it limits the size of clients' segments
	}

	if dp.followed = err == nil; !dp.followed { // one network may have failed; the others must still work
		return fmt.Errorf("set up the data path: %w", err)
	}

	return nil
}

// admitMembers passes the members to the firewall.
func (dp *DataPath) admitMembers(ctx context.Context) error {
	var port uint16
	var members []netip.Addr
	if self := dp.cfg.Cluster.Self(); dp.cfg.Cluster.Clustered() {
		port = self.DataPathPort
		for _, m := range dp.cfg.Cluster.Members() {
			sendsPlain := !self.Tunnel.Encrypted && !dp.cfg.Tunnel.Refuses(m.DataPath) // the port is closed to all others
			if m.DataPath.IsValid() && !m.Witness && sendsPlain {
				members = append(members, m.DataPath)
			}
		}
	}

	dp.cfg.Firewall.ExpectWireGuard(callers(dp.cfg.Cluster.Self(), dp.cfg.Cluster.Members()))

	if err := dp.cfg.Firewall.SetMembers(ctx, port, members); err != nil {
		return fmt.Errorf("let members' packets in: %w", err)
	}
	return nil
}

// callers returns the port and the addresses from which other hosts begin tunnels to this one, if it encrypts and can be dialled.
func callers(self cluster.Node, members []cluster.Member) (port uint16, from []netip.Addr) {
	if !self.Tunnel.Encrypted || self.DialOut {
		return 0, nil
	}

	for _, m := range cluster.Hosts(members) {
		from = append(from, m.DataPath)
	}
	return self.LocalTunnelAddr().Port(), from
}

// RecordsChanged applies other hosts' changed records to this host's names, overlays and services.
// It returns when all of them are in effect: the other host's run, or the end of its task, waits for that.
func (dp *DataPath) RecordsChanged(ctx context.Context, networks []string) error {
	dp.cfg.Names.RecordsChanged(networks)
	dp.cfg.Departures.Changed(networks)

	// All hosts may write at once, as for a service's first port.
	return dp.rounds.Do(ctx, strings.Join(networks, " "), func(ctx context.Context) error {
		return errors.Join(
			dp.cfg.Networks.SetPeers(ctx, networks),
			dp.cfg.Backends.UpdateNetworks(ctx, networks),
			dp.cfg.Ingress.RecordsChanged(ctx, networks),
		)
	})
}

// pathMTU returns the smallest MTU of the members' data paths.
func pathMTU(own int, members []cluster.Member) int {
	smallest := own
	for _, m := range members {
		if m.IsWorker() && m.MTU > 0 {
			m.MTU = max(m.MTU, api.MinWorkerMTU)
		}
		if m.MTU > 0 && (smallest == 0 || m.MTU < smallest) {
			smallest = m.MTU
		}
	}
	return smallest
}
