// Package parentlink is the common code of the macvlan and ipvlan drivers. Their containers appear as separate machines
// on the segment of a host interface, the parent.
//
// The gateway is a router on that segment, and the kernel keeps the host and these containers from reaching each other.
// An endpoint's device exists only in its sandbox, where its alias identifies it.
//
// A missing parent named IFACE.ID is created as a VLAN, and a network without a parent gets a dummy device. Both are
// removed with the last network that uses them.
package parentlink

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"path/filepath"
	"sync"
	"syscall"

	"github.com/containerd/errdefs"

	"github.com/minictl/minictl/netdriver"
	"github.com/minictl/minictl/netdriver/nl"
	"github.com/minictl/minictl/netdriver/sandbox"
)

// Kind holds the settings that differ between macvlan and ipvlan.
type Kind struct {
	Type  string // the driver's name, and the kernel's link kind
	Dummy string // name prefix of dummy parents
	// Parse parses the options specific to this kind.
	Parse func(netdriver.Network) (DeviceSpec, error)
}

// DeviceSpec describes how to create a network's endpoint devices.
type DeviceSpec struct {
	// SharesMAC means that endpoints use the parent's MAC.
	SharesMAC bool
	// Add creates a device on the parent, in the namespace at ns.
	Add func(c *nl.Conn, name string, parent int, mac net.HardwareAddr, ns string) error
}

// Config configures a Driver.
type Config struct {
	Log       *slog.Logger
	Sandboxes string // the directory of all sandboxes, which is searched for endpoints
}

// Driver creates networks of one kind in the calling thread's namespace.
type Driver struct {
	kind Kind
	log  *slog.Logger
	dir  string

	mu sync.Mutex // one change at a time
}

var (
	_ netdriver.Driver   = (*Driver)(nil)
	_ netdriver.MACFixer = (*Driver)(nil)
)

// New returns a Driver for a kind.
func New(k Kind, c Config) *Driver {
	return &Driver{kind: k, log: c.Log.With("component", k.Type), dir: c.Sandboxes}
}

// Type returns the kind's name.
func (d *Driver) Type() string { return d.kind.Type }

// Check validates the network's options.
func (d *Driver) Check(n netdriver.Network) error {
	_, err := d.kind.Parse(n)
	if err == nil {
		_, err = d.kind.parent(n)
	}
	if err == nil {
		_, err = mtu(n)
	}
	return err
}

// FixedMAC returns the parent's MAC if the endpoints share it, and nil otherwise.
func (d *Driver) FixedMAC(n netdriver.Network) (net.HardwareAddr, error) {
	spec, err := d.kind.Parse(n)
	if err != nil || !spec.SharesMAC {
		return nil, err
	}

	var parent nl.Link
	err = d.locked(func(c *nl.Conn) (err error) {
		parent, err = d.ensure(c, n)
		return err
	})
	return parent.MAC, err
}

// locked calls fn with d.mu held and a Conn to the host's namespace.
func (d *Driver) locked(fn func(*nl.Conn) error) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	return nl.With(fn)
}

// Ensure creates or repairs a VLAN or dummy parent.
func (d *Driver) Ensure(_ context.Context, n netdriver.Network) error {
	err := d.locked(func(c *nl.Conn) error {
		_, err := d.ensure(c, n)
		return err
	})
	if err != nil {
		return fmt.Errorf("set up network %s: %w", n.Name, err)
	}
	return nil
}

// Remove removes the parent if we created it and no other network uses it.
func (d *Driver) Remove(_ context.Context, n netdriver.Network) error {
	if err := d.locked(func(c *nl.Conn) error { return d.release(c, n) }); err != nil {
		return fmt.Errorf("remove network %s: %w", n.Name, err)
	}
	return nil
}

// Join creates the endpoint's device in the sandbox.
func (d *Driver) Join(ctx context.Context, n netdriver.Network, e netdriver.Endpoint, s netdriver.Sandbox) (netdriver.Attachment, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	mtu, err := d.join(ctx, n, e, s)
	if err != nil {
		return netdriver.Attachment{}, err
	}
	return netdriver.Attachment{Interface: e.Interface, MTU: mtu}, nil
}

// join implements Join and returns the device's MTU. d.mu must be held.
func (d *Driver) join(ctx context.Context, n netdriver.Network, e netdriver.Endpoint, s netdriver.Sandbox) (size int, err error) {
	if err := ctx.Err(); err != nil {
		return 0, err
	}

	spec, err := d.kind.Parse(n)
	if err != nil {
		return 0, err
	}

	if size, err = mtu(n); err != nil {
		return 0, err
	}

	c, err := nl.Here()
	if err != nil {
		return 0, err
	}
	defer c.Close()

	parent, err := d.ensure(c, n)
	if err != nil {
		return 0, err
	}

	if spec.SharesMAC {
		e.MAC = nil // setting the device's MAC would change the parent's too
	}
	if size == 0 || size > parent.MTU {
		size = parent.MTU
	}
	// After a container's restart, the endpoint's device may still be in the previous sandbox.
	if err := d.leaveElsewhere(e, s.Path); err != nil {
		return 0, err
	}

	owned, err := d.device(c, parent, spec, e, s)
	if err == nil {
		err = sandbox.Configure(ctx, sandbox.Interface{Endpoint: e, Sandbox: s, MTU: size})
	}
	if err != nil && owned {
		err = errors.Join(err, d.remove(s.Path, e.ID))
	}
	return size, err
}

// device creates the endpoint's device, unless it exists. owned reports that the interface belongs to the endpoint, so
// the caller may remove it on failure.
func (d *Driver) device(c *nl.Conn, parent nl.Link, spec DeviceSpec, e netdriver.Endpoint, s netdriver.Sandbox) (owned bool, err error) {
	in, err := nl.At(s.Path)
	if err != nil {
		return false, err
	}
	defer in.Close()

	have, err := in.Link(e.Interface)
	if err == nil && !sandbox.BelongsTo(have, e.ID) {
		return false, fmt.Errorf("the sandbox already has an interface %s: %w", e.Interface, errdefs.ErrAlreadyExists)
	}
	if err == nil {
		return true, in.SetAlias(have.Index, sandbox.Alias(e))
	}
	if !errdefs.IsNotFound(err) {
		return false, err
	}

	err = spec.Add(c, e.Interface, parent.Index, e.MAC, s.Path)
	if errors.Is(err, syscall.EBUSY) || errors.Is(err, syscall.EINVAL) {
		return false, fmt.Errorf("%s takes no %s of this kind: it may be a bridge's port, a passthru endpoint may have it, "+
			"or it has macvlan and ipvlan endpoints at once: %w",
			parent.Name, d.kind.Type, errors.Join(err, errdefs.ErrConflict))
	}
	if err != nil {
		return false, err
	}

	l, err := in.Link(e.Interface)
	if err == nil {
		err = in.SetAlias(l.Index, sandbox.Alias(e))
	}
	if err != nil {
		return false, errors.Join(err, in.Delete(l.Index))
	}
	return true, nil
}

// Leave removes the endpoint's device, in whichever sandbox it is.
func (d *Driver) Leave(_ context.Context, n netdriver.Network, e netdriver.Endpoint) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	if err := d.leaveElsewhere(e, ""); err != nil {
		return fmt.Errorf("leave network %s: %w", n.Name, err)
	}
	return nil
}

// leaveElsewhere removes the endpoint from every sandbox except the one at keepPath.
func (d *Driver) leaveElsewhere(e netdriver.Endpoint, keepPath string) error {
	names, err := sandbox.List(d.dir)
	if err != nil {
		return err
	}
	var errs []error
	for _, name := range names {
		if path := filepath.Join(d.dir, name); path != keepPath {
			errs = append(errs, d.remove(path, e.ID))
		}
	}
	return errors.Join(errs...)
}

// remove deletes an endpoint's device from a sandbox, if both exist.
func (d *Driver) remove(path string, id netdriver.EndpointID) error {
	c, err := nl.At(path)
	// A leftover file with no namespace mounted on it makes nl.At fail with another error than ErrNotFound.
	if errdefs.IsNotFound(err) || !sandbox.Exists(path) {
		return nil
	}
	if err != nil {
		return err
	}
	defer c.Close()

	links, err := c.Links()
	if err != nil {
		return err
	}

	for _, l := range links {
		if l.Kind == d.kind.Type && sandbox.BelongsTo(l, id) {
			return c.Delete(l.Index)
		}
	}
	return nil
}
