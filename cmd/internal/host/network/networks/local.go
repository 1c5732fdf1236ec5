package networks

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strconv"
	"sync"

	"github.com/moby/moby/api/types/network"

	"github.com/minictl/minictl/cmd/internal/host/network/catalog"
	"github.com/minictl/minictl/cmd/internal/host/network/leases"
	"github.com/minictl/minictl/cmd/internal/host/state/inventory"
	"github.com/minictl/minictl/cmd/internal/pkg/failpoint"
	"github.com/minictl/minictl/netdriver"
	"github.com/minictl/minictl/netdriver/bridge"
	"github.com/minictl/minictl/netdriver/firewall"
)

// Local creates and removes the networks that exist only on this host, including the default and gateway bridges.
type Local struct {
	log           *slog.Logger
	bridgeRequest network.CreateRequest // the daemon's settings for the default bridge
	gatewayName   string                // the name of the gateway bridge
	catalog       *catalog.Catalog
	leases        *leases.Leases
	containers    *inventory.Inventory

	events      *Events
	drivers     *Drivers
	pending     *pendingDeletes
	routes      *Routes
	subnets     *Subnets
	addresses   *Addresses
	attachments *Attachments
	plugins     *Plugins

	// mu guards creating, and serialises the creation and removal of local networks. Attachments shares it, so that
	// no endpoint joins a network while a built-in driver removes that network.
	mu       *sync.Mutex
	creating map[string]*catalog.Network // by ID: names and subnets reserved for networks that are being created
}

// besideChecker is a driver whose networks can conflict with each other.
type besideChecker interface {
	CheckBeside(n netdriver.Network, others []netdriver.Network) error
}

// networksOf returns the networks of one driver, in the driver's form. It leaves out templates, which are records that
// only describe the networks to be made from them, and have nothing in the kernel.
func networksOf(all []*catalog.Network, driver string) []netdriver.Network {
	var out []netdriver.Network
	for _, n := range all {
		if n.Driver == driver && !n.Template() {
			out = append(out, n.ForDriver())
		}
	}
	return out
}

// create chooses the subnets of a network with a built-in driver, sets the network up in the kernel, and stores its
// record.
func (l *Local) create(ctx context.Context, n *catalog.Network) error {
	l.mu.Lock()
	defer l.mu.Unlock()

	all, err := l.catalog.All(ctx)
	if err != nil {
		return err
	}

	// This host's instance of a per-host network has the ID and name of the cluster's template. That is no conflict.
	all = slices.DeleteFunc(l.withCreating(all), func(o *catalog.Network) bool { return o.ID == n.ID && o.Template() })
	if err := catalog.CheckName(all, n.Name); err != nil {
		return err
	}

	if err := l.subnets.choose(n, all, l.subnets.localBlocks(), l.subnets.localULA()); err != nil {
		return err
	}
	if err := l.routes.checkHostLAN(n); err != nil {
		return err
	}

	d := l.drivers.Driver(n)
	if err := d.Check(n.ForDriver()); err != nil {
		return err
	}

	n.DropGateways(gatewayless(n))

	if b, ok := d.(besideChecker); ok {
		if err := b.CheckBeside(n.ForDriver(), networksOf(all, n.Driver)); err != nil {
			return err
		}
	}
	// failpoint.Step returns nil unless a test injects a failure by that name.
	if err := errors.Join(failpoint.Step("network-ensure"), d.Ensure(ctx, n.ForDriver())); err != nil {
		removeErr := d.Remove(context.WithoutCancel(ctx), n.ForDriver())
		return errors.Join(fmt.Errorf("create network %s: %w", n.Name, err), removeErr)
	}

	if err := errors.Join(failpoint.Step("network-keep"), l.catalog.Keep(n)); err != nil {
		return errors.Join(err, d.Remove(context.WithoutCancel(ctx), n.ForDriver()))
	}
	return nil
}

// gatewayless reports the address families in which a network needs no gateway. A container can then have the gateway's
// usual address.
func gatewayless(n *catalog.Network) (v4, v6 bool) {
	if !n.Internal {
		return false, false
	}
	if n.OnWire() { // the containers are attached directly to the LAN of a host interface
		return true, true
	}

	inhibited, _ := strconv.ParseBool(n.Options[bridge.OptionNoAddress])
	return inhibited || n.GatewayMode(false) == firewall.Isolated, n.GatewayMode(true) == firewall.Isolated
}
