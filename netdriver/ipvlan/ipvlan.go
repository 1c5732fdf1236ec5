// Package ipvlan is the driver of networks whose containers join a host interface's segment and share its MAC. That
// suits switches, hypervisors and wireless networks that allow one MAC per machine. Most of the implementation is in
// package parentlink.
//
// In l2 mode containers use a router on the segment. In l3 and l3s mode the host routes for them: their default route
// has no gateway, and other machines need a route to their subnet.
package ipvlan

import (
	"context"
	"fmt"
	"net"
	"net/netip"
	"slices"

	"github.com/containerd/errdefs"

	"github.com/minictl/minictl/netdriver"
	"github.com/minictl/minictl/netdriver/nl"
	"github.com/minictl/minictl/netdriver/parentlink"
)

// Docker's ipvlan options, in addition to those of package parentlink.
const (
	optionMode = "ipvlan_mode" // l2 (default), l3 or l3s
	optionFlag = "ipvlan_flag" // bridge (default), private or vepa
)

// Driver creates ipvlan networks in the calling thread's namespace.
type Driver struct{ *parentlink.Driver }

// New returns a Driver.
func New(c parentlink.Config) *Driver {
	return &Driver{parentlink.New(parentlink.Kind{Type: netdriver.TypeIPvlan, Dummy: "di-", Parse: parse}, c)}
}

// Options returns the names of the supported options.
func (*Driver) Options() []string {
	return []string{parentlink.OptionParent, optionMode, optionFlag, parentlink.OptionMTU}
}

// Ensure sets up the parent. It fails early if the kernel lacks ipvlan.
func (d *Driver) Ensure(ctx context.Context, n netdriver.Network) error {
	c, err := nl.Here()
	if err != nil {
		return err
	}
	defer c.Close()
	if !c.HasIPvlan() {
		return fmt.Errorf("this machine's kernel lacks ipvlan (modprobe ipvlan): use macvlan: %w", errdefs.ErrNotImplemented)
	}
	return d.Driver.Ensure(ctx, n)
}

// Join creates the endpoint's device in the sandbox.
func (d *Driver) Join(ctx context.Context, n netdriver.Network, e netdriver.Endpoint, s netdriver.Sandbox) (netdriver.Attachment, error) {
	if n.Options[optionMode] == "l3" || n.Options[optionMode] == "l3s" {
		e = routedByHost(e)
	}
	return d.Driver.Join(ctx, n, e, s)
}

// routedByHost replaces the endpoint's gateways by on-link default routes, since no gateway exists in the l3 modes.
func routedByHost(e netdriver.Endpoint) netdriver.Endpoint {
	e.Routes = slices.Clone(e.Routes)
	for _, gw := range e.Gateways() {
		all := netip.IPv4Unspecified()
		if gw.Is6() {
			all = netip.IPv6Unspecified()
		}
		e.Routes = append(e.Routes, netdriver.Route{To: netip.PrefixFrom(all, 0)})
	}
	e.Gateway, e.Gateway6 = netip.Addr{}, netip.Addr{}
	return e
}

// CheckBeside rejects a network whose parent another network uses with a different mode or flag. The kernel stores them
// per parent.
func (d *Driver) CheckBeside(n netdriver.Network, others []netdriver.Network) error {
	if n.Options[parentlink.OptionParent] == "" {
		return nil
	}
	mine, err := parseSettings(n)
	if err != nil {
		return err
	}
	for _, o := range others {
		sameParent := o.Options[parentlink.OptionParent] == n.Options[parentlink.OptionParent]
		if theirs, err := parseSettings(o); err == nil && sameParent && theirs != mine {
			return fmt.Errorf("network %s is already using parent interface %s in another mode, and an interface has one: %w",
				o.Name, n.Options[parentlink.OptionParent], errdefs.ErrPermissionDenied)
		}
	}
	return nil
}

// parentSettings holds a parent's ipvlan settings.
type parentSettings struct {
	mode nl.IPvlanMode
	flag nl.IPvlanFlag
}

func parse(n netdriver.Network) (parentlink.DeviceSpec, error) {
	p, err := parseSettings(n)
	add := func(c *nl.Conn, name string, parent int, _ net.HardwareAddr, ns string) error {
		return c.AddIPvlan(name, parent, p.mode, p.flag, ns)
	}
	return parentlink.DeviceSpec{SharesMAC: true, Add: add}, err
}

// parseSettings parses the mode and flag. The error texts are docker's.
func parseSettings(n netdriver.Network) (parentSettings, error) {
	modes := map[string]nl.IPvlanMode{"": nl.IPvlanL2, "l2": nl.IPvlanL2, "l3": nl.IPvlanL3, "l3s": nl.IPvlanL3S}
	flags := map[string]nl.IPvlanFlag{"": nl.IPvlanBridge, "bridge": nl.IPvlanBridge, "private": nl.IPvlanPrivate, "vepa": nl.IPvlanVEPA}
	mode, ok := modes[n.Options[optionMode]]
	if !ok {
		return parentSettings{}, fmt.Errorf("requested ipvlan mode '%s' is not valid, 'l2' mode is the ipvlan driver default (l2, l3, l3s): %w",
			n.Options[optionMode], errdefs.ErrInvalidArgument)
	}
	flag, ok := flags[n.Options[optionFlag]]
	if !ok {
		return parentSettings{}, fmt.Errorf("requested ipvlan flag '%s' is not valid, 'bridge' is the ipvlan driver default (bridge, "+
			"private, vepa): %w",
			n.Options[optionFlag], errdefs.ErrInvalidArgument)
	}
	return parentSettings{mode, flag}, nil
}
