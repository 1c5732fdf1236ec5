// Package wire is what macvlan and ipvlan have in common: networks whose containers stand on the wire of one of the host's
// interfaces, their parent, as if they were machines beside it.
//
// The containers' gateway is a router on that wire, no address of the host; the kernel lets the host itself and these
// containers not reach each other. A container's device lives in the sandbox alone, so the sandbox is all there is to tell of
// it: its alias names the endpoint. A parent called IFACE.ID that does not exist is made as VLAN ID of IFACE, and one that
// nobody names as a dummy; they go with the last network that uses them.
package wire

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

// Kind is one kind of device on a parent.
type Kind struct {
	Type  string // the driver's name, which is the kernel's word for the devices too
	Dummy string // starts the names of dummies that stand in for a parent
	// Parse reads the options that the kind has of its own.
	Parse func(netdriver.Network) (Wish, error)
}

// Wish is what a network's own options come to.
type Wish struct {
	// SharesMAC says that endpoints have the parent's MAC, and none of their own.
	SharesMAC bool
	// Add makes a device on the parent, in the namespace at ns.
	Add func(c *nl.Conn, name string, parent int, mac net.HardwareAddr, ns string) error
}

// Config is what New needs.
type Config struct {
	Log       *slog.Logger
	Sandboxes string // the folder of all sandboxes, where endpoints are looked for
}

// Driver makes networks of one kind in the namespace its methods are called in.
type Driver struct {
	kind Kind
	log  *slog.Logger
	dir  string

	mu sync.Mutex // one change at a time
}

// The driver honours the contract.
var (
	_ netdriver.Driver   = (*Driver)(nil)
	_ netdriver.MACFixer = (*Driver)(nil)
)

// New gives the driver.
func New(k Kind, c Config) *Driver {
	return &Driver{kind: k, log: c.Log.With("component", k.Type), dir: c.Sandboxes}
}

// Type is the kind's.
func (d *Driver) Type() string { return d.kind.Type }

// Check refuses options with bad values.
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

// FixedMAC is the parent's, where endpoints have that.
func (d *Driver) FixedMAC(n netdriver.Network) (net.HardwareAddr, error) {
	w, err := d.kind.Parse(n)
	if err != nil || !w.SharesMAC {
		return nil, err
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	c, err := nl.Here()
	if err != nil {
		return nil, err
	}
	defer c.Close()
	l, err := d.ensure(c, n)
	return l.MAC, err
}

// Ensure makes or repairs the parent, where that is one of ours.
func (d *Driver) Ensure(_ context.Context, n netdriver.Network) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	c, err := nl.Here()
	if err != nil {
		return err
	}
	defer c.Close()
	if _, err := d.ensure(c, n); err != nil {
		return fmt.Errorf("set up network %s: %w", n.Name, err)
	}
	return nil
}

// Remove removes the parent, if it was made and no other network uses it.
func (d *Driver) Remove(_ context.Context, n netdriver.Network) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	c, err := nl.Here()
	if err != nil {
		return err
	}
	defer c.Close()
	if err := d.release(c, n); err != nil {
		return fmt.Errorf("remove network %s: %w", n.Name, err)
	}
	return nil
}

// Join makes the endpoint's device in the sandbox.
func (d *Driver) Join(ctx context.Context, n netdriver.Network, e netdriver.Endpoint, s netdriver.Sandbox) (netdriver.Attachment, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	mtu, err := d.join(ctx, n, e, s)
	if err != nil {
		return netdriver.Attachment{}, fmt.Errorf("join network %s: %w", n.Name, err)
	}
	return netdriver.Attachment{Interface: e.Interface, MTU: mtu}, nil
}

func (d *Driver) join(ctx context.Context, n netdriver.Network, e netdriver.Endpoint, s netdriver.Sandbox) (size int, err error) {
	if err := ctx.Err(); err != nil {
		return 0, err
	}

	w, err := d.kind.Parse(n)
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

	if w.SharesMAC {
		e.MAC = nil // one of its own would be given to the parent, too
	}
	if size == 0 || size > parent.MTU {
		size = parent.MTU
	}
	if err := d.leaveElsewhere(e, s.Path); err != nil {
		return 0, err
	}

	made, err := d.device(c, parent, w, e, s)
	if err == nil {
		err = sandbox.Furnish(ctx, sandbox.Plug{Endpoint: e, Sandbox: s, MTU: size})
	}
	if err != nil && made {
		err = errors.Join(err, d.remove(s.Path, e.ID))
	}
	return size, err
}

// device makes the endpoint's device, unless it is there. made tells that it is the endpoint's, for whoever has to
// remove it.
func (d *Driver) device(c *nl.Conn, parent nl.Link, w Wish, e netdriver.Endpoint, s netdriver.Sandbox) (made bool, err error) {
	in, err := nl.At(s.Path)
	if err != nil {
		return false, err
	}
	defer in.Close()

	have, err := in.Link(e.Interface)
	if err == nil && !sandbox.IsPlug(have, e.ID) {
		return false, fmt.Errorf("the sandbox already has an interface %s: %w", e.Interface, errdefs.ErrAlreadyExists)
	}
	if err == nil {
		return true, in.SetAlias(have.Index, sandbox.Alias(e))
	}
	if !errdefs.IsNotFound(err) {
		return false, err
	}

	err = w.Add(c, e.Interface, parent.Index, e.MAC, s.Path)
	if errors.Is(err, syscall.EBUSY) || errors.Is(err, syscall.EINVAL) {
		return false, fmt.Errorf("%s takes no %s of this kind: it may be a bridge's port, a passthru endpoint may have it, or it has macvlan and ipvlan endpoints at once: %w",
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

// leaveElsewhere removes the endpoint from every sandbox but one.
func (d *Driver) leaveElsewhere(e netdriver.Endpoint, but string) error {
	names, err := sandbox.List(d.dir)
	if err != nil {
		return err
	}
	var errs []error
	for _, name := range names {
		if path := filepath.Join(d.dir, name); path != but {
			errs = append(errs, d.remove(path, e.ID))
		}
	}
	return errors.Join(errs...)
}

// remove removes an endpoint's device from a sandbox; nil if it, or the sandbox, is not there.
func (d *Driver) remove(path string, id netdriver.EndpointID) error {
	c, err := nl.At(path)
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
		if l.Kind == d.kind.Type && sandbox.IsPlug(l, id) {
			return c.Delete(l.Index)
		}
	}
	return nil
}
