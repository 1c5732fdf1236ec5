// Package macvlan is the driver of networks whose containers join a host interface's segment, each with its own MAC.
// Most of the implementation is in package parentlink.
package macvlan

import (
	"fmt"
	"net"

	"github.com/containerd/errdefs"

	"github.com/minictl/minictl/netdriver"
	"github.com/minictl/minictl/netdriver/nl"
	"github.com/minictl/minictl/netdriver/parentlink"
)

// optionMode selects bridge (the default), private, vepa or passthru mode.
const optionMode = "macvlan_mode"

// Driver creates macvlan networks in the calling thread's namespace.
type Driver struct{ *parentlink.Driver }

// New returns a Driver.
func New(c parentlink.Config) *Driver {
	return &Driver{parentlink.New(parentlink.Kind{Type: netdriver.TypeMacvlan, Dummy: "dm-", Parse: parse}, c)}
}

// Options returns the names of the supported options.
func (*Driver) Options() []string {
	return []string{parentlink.OptionParent, optionMode, parentlink.OptionMTU}
}

// parse parses optionMode. It returns ErrInvalidArgument for an unknown mode.
func parse(n netdriver.Network) (parentlink.DeviceSpec, error) {
	mode := nl.MacvlanBridge
	if text := n.Options[optionMode]; text != "" {
		var ok bool
		mode, ok = map[string]nl.MacvlanMode{
			"bridge": nl.MacvlanBridge, "private": nl.MacvlanPrivate, "vepa": nl.MacvlanVEPA, "passthru": nl.MacvlanPassthru,
		}[text]
		if !ok {
			return parentlink.DeviceSpec{}, fmt.Errorf("option %s: %q is not bridge, private, vepa or passthru: %w",
				optionMode, text, errdefs.ErrInvalidArgument)
		}
	}

	add := func(c *nl.Conn, name string, parent int, mac net.HardwareAddr, ns string) error {
		return c.AddMacvlan(name, parent, mode, mac, ns)
	}
	return parentlink.DeviceSpec{SharesMAC: mode == nl.MacvlanPassthru, Add: add}, nil
}
