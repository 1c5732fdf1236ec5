// Package bare is the driver of the two networks that need no devices. On "none" a sandbox has only lo. On "host" the
// caller must run the container in the host's network namespace instead of a sandbox.
package bare

import (
	"context"

	"github.com/minictl/minictl/netdriver"
)

// Driver does nothing.
type Driver struct{ name string }

var _ netdriver.Driver = Driver{}

// New returns the driver named netdriver.TypeHost or netdriver.TypeNull.
func New(name string) Driver { return Driver{name} }

// Type returns the driver's name.
func (d Driver) Type() string { return d.name }

// Check accepts every network.
func (Driver) Check(netdriver.Network) error { return nil }

// Ensure does nothing.
func (Driver) Ensure(context.Context, netdriver.Network) error { return nil }

// Remove does nothing.
func (Driver) Remove(context.Context, netdriver.Network) error { return nil }

// Join does nothing and returns no interface.
func (Driver) Join(context.Context, netdriver.Network, netdriver.Endpoint, netdriver.Sandbox) (netdriver.Attachment, error) {
	return netdriver.Attachment{}, nil
}

// Leave does nothing.
func (Driver) Leave(context.Context, netdriver.Network, netdriver.Endpoint) error { return nil }
