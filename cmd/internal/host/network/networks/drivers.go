package networks

import (
	"context"
	"fmt"
	"maps"
	"slices"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/types/network"

	"github.com/minictl/minictl/cmd/internal/api/apierror"
	"github.com/minictl/minictl/cmd/internal/host/network/catalog"
	"github.com/minictl/minictl/cmd/internal/host/state"
	"github.com/minictl/minictl/netdriver"
	"github.com/minictl/minictl/netdriver/remote"
)

// Drivers finds the network driver and the IPAM plugin of a network.
type Drivers struct {
	registry *remote.Plugins // may be nil

	builtin map[string]netdriver.Driver // by type; does not change after New
}

// Driver returns a network's driver: a built-in one, or the plugin of that name, whether or not it is running.
func (ds *Drivers) Driver(n *catalog.Network) netdriver.Driver {
	if d, ok := ds.builtin[n.Driver]; ok {
		return d
	}
	if ds.registry == nil {
		return nil
	}
	return ds.registry.Driver(n.Driver)
}

// plugin returns a network's libnetwork plugin, or nil if its driver is built in.
func (ds *Drivers) plugin(n *catalog.Network) *remote.Driver {
	if ds.registry == nil || ds.builtin[n.Driver] != nil {
		return nil
	}
	return ds.registry.Driver(n.Driver)
}

// findDriver checks that a new network's driver exists, and returns the network's scope.
func (ds *Drivers) findDriver(ctx context.Context, n *catalog.Network) (scope string, err error) {
	if ds.builtin[n.Driver] != nil {
		if n.Driver == netdriver.TypeOverlay {
			return catalog.ScopeGlobal, nil
		}
		return catalog.ScopeLocal, nil
	}

	missing := fmt.Errorf("plugin %q not found: %w", n.Driver, errdefs.ErrNotFound)
	if d := ds.plugin(n); d != nil {
		caps, err := d.Capabilities(ctx)
		if err == nil {
			return caps.Scope, nil
		}
		if !errdefs.IsNotFound(err) {
			return "", fmt.Errorf("create network %s: %w", n.Name, err)
		}
		missing = err
	}
	return "", apierror.NotFound("could not find plugin %s in v1 plugin registry: minictl has the drivers %s: %v",
		n.Driver, ds.driverNames(), missing)
}

// DriverTypes lists the built-in drivers, and the plugins that have networks.
func (rd *Reader) DriverTypes(ctx context.Context) []string {
	names := slices.Collect(maps.Keys(rd.drivers.builtin))
	all, err := rd.catalog.All(ctx)
	if err != nil {
		rd.log.Debug("list the plugins of networks", "err", err)
	}
	for _, n := range all {
		names = append(names, n.Driver)
	}
	slices.Sort(names)
	return slices.Compact(names)
}

// driverNames lists the drivers that users may choose, for an error message.
func (ds *Drivers) driverNames() string {
	isReserved := func(n string) bool { return n == netdriver.TypeHost || n == netdriver.TypeNull }
	names := slices.DeleteFunc(slices.Sorted(maps.Keys(ds.builtin)), isReserved)
	out := ""
	for i, n := range names {
		switch {
		case i > 0 && i == len(names)-1:
			out += " and "
		case i > 0:
			out += ", "
		}
		out += n
	}
	return out
}

// FixMAC sets the endpoint's MAC address if its driver allows only one.
func (ds *Drivers) FixMAC(n *catalog.Network, ep *state.Endpoint, set *network.EndpointSettings) error {
	f, ok := ds.builtin[n.Driver].(netdriver.MACFixer)
	if !ok {
		return nil
	}

	mac, err := f.FixedMAC(n.ForDriver())
	switch {
	case err != nil:
		return fmt.Errorf("join network %s: %w", n.Name, err)
	case mac == nil:
		return nil
	case set != nil && len(set.MacAddress) > 0:
		return apierror.Invalid("join network %s: its endpoint has the MAC of the interface below, %s: leave out --mac-address", n.Name, mac)
	}

	ep.MAC = mac.String()
	return nil
}

// spanner is a driver whose networks can span hosts although each host creates its own network, as with flannel. The
// names of containers on such a network must resolve on every host that has the network.
type spanner interface {
	// Span identifies the wider network that n is part of, or returns "" if n is local to this host.
	Span(n netdriver.Network) string
}

// RecordKey returns the key under which hosts share a network's endpoint records, or "" if the network is local to this
// host. Networks that each host creates separately share a key if they have the same driver, span and name.
func (rd *Reader) RecordKey(n *catalog.Network) string {
	if n.Global() {
		return n.ID
	}
	s, ok := rd.drivers.Driver(n).(spanner)
	if !ok {
		return ""
	}
	part := s.Span(n.ForDriver())
	if part == "" {
		return ""
	}
	return n.Driver + "/" + part + "/" + n.Name
}

// RecordKeyOf is RecordKey for an endpoint's network, which may have been removed.
func (rd *Reader) RecordKeyOf(ep state.Endpoint) string {
	if ep.OnCluster() {
		return ep.NetworkID
	}
	n := rd.catalog.LocalByID(ep.NetworkID)
	if n == nil {
		return ""
	}
	return rd.RecordKey(n)
}

// IsPlugin reports whether a driver is a libnetwork plugin.
func (ds *Drivers) IsPlugin(driver string) bool {
	return ds.plugin(&catalog.Network{Driver: driver}) != nil
}
