// Package hostfirewall finds the published ports that the host's own firewall closes, and opens them if the user has asked for that.
package hostfirewall

import (
	"context"
	"fmt"
	"slices"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/firewalled"
	"github.com/minictl/minictl/netdriver/firewall"
)

// Checker evaluates the rules of the host's firewall.
type Checker struct {
	Firewall *firewall.Firewall
	Obeyed   bool // the setting ports-obey-firewall
}

// Published returns the ports that the host publishes now, without their publishers.
func (c Checker) Published() (ports []api.HostPort) {
	for _, p := range c.Firewall.Published() {
		ports = append(ports, api.HostPort{Protocol: p.Proto, Address: p.Addr, Number: p.Number})
	}
	return ports
}

// Closed returns the ports that are certain to be closed to all other machines.
func (c Checker) Closed(ctx context.Context, ports []api.HostPort) ([]api.FirewalledPort, error) {
	found, err := c.evaluate(ctx, ports, false)
	return slices.DeleteFunc(found, func(p api.FirewalledPort) bool { return p.Extent != api.PortClosed }), err
}

// WouldClose is for ports that have bypassed the rules for incoming traffic so far. It returns all that these rules close to
// somebody, or may close.
func (c Checker) WouldClose(ctx context.Context, ports []api.HostPort) ([]api.FirewalledPort, error) {
	found, err := c.evaluate(ctx, ports, true)
	if err != nil {
		return nil, err
	}

	// A port whose packets are not forwarded does not answer today, and opening it would be a surprise.
	var closing []api.FirewalledPort
	for _, p := range found {
		answers, err := c.Firewall.Forwards(ctx, p.Protocol, api.IngressLink)
		if err != nil {
			return nil, fmt.Errorf("read the host's firewall: %w", err)
		}
		if answers {
			closing = append(closing, p)
		}
	}
	return closing, nil
}

func (c Checker) evaluate(ctx context.Context, ports []api.HostPort, withLegacy bool) (found []api.FirewalledPort, err error) {
	var published []firewall.Published
	publishers := map[firewall.Published]string{}
	for _, p := range ports {
		if port := (firewall.Published{Proto: p.Protocol, Addr: p.Address, Number: p.Number}); p.Number != 0 && !p.Address.IsLoopback() {
			published = append(published, port)
			publishers[port] = p.Publisher
		}
	}
	if !c.Obeyed || len(published) == 0 {
		return nil, nil
	}

	closures, err := c.Firewall.Closures(ctx, published, api.IngressLink)
	if err == nil && withLegacy {
		var legacy []firewall.Closure
		legacy, err = firewall.LegacyClosures(published)
		closures = append(closures, legacy...)
	}
	if err != nil {
		return nil, fmt.Errorf("read the host's firewall: %w", err)
	}

	extents := map[firewall.Extent]string{
		firewall.ClosedToAll: api.PortClosed, firewall.ClosedToSome: api.PortRestricted, firewall.MayBeClosed: api.PortMayBeClosed,
	}
	for _, closure := range closures {
		found = append(found, api.FirewalledPort{
			Publisher: publishers[closure.Port], Protocol: closure.Port.Proto, First: closure.Port.Number, Last: closure.Port.Number,
			Address: closure.Port.Addr.Unmap(), Extent: extents[closure.Extent], ByName: closure.ByName,
			Firewall: closure.Owner, Family: closure.Family, Table: closure.Table, Chain: closure.Chain,
		})
	}
	return firewalled.Merge(found), nil
}
