package wireguard

import (
	"context"
	"errors"
	"fmt"

	"github.com/containerd/errdefs"
	"golang.org/x/sys/unix"
	"golang.zx2c4.com/wireguard/wgctrl"
	"golang.zx2c4.com/wireguard/wgctrl/wgtypes"

	"github.com/minictl/minictl/netdriver/nl"
)

// The link kinds of the kernel's WireGuard and of wireguard-go.
const (
	kindKernel    = "wireguard"
	kindUserspace = "tuntap"
)

// backend is an implementation of WireGuard.
type backend interface {
	Device(context.Context) (*wgtypes.Device, error)
	Configure(context.Context, wgtypes.Config) error
}

// backend returns the implementation behind a link: the kernel, or the separate process that runs wireguard-go.
func (d *Device) backend(link nl.Link) backend {
	if link.Kind == kindKernel {
		return kernel{d.namespace.path}
	}
	return d.process
}

// find returns the WireGuard link and its configuration, or ErrNotFound if the link must be created. It deletes the
// link of a wireguard-go process that does not respond. in is a netlink connection to the link's namespace.
func (d *Device) find(ctx context.Context, in *nl.Conn) (nl.Link, *wgtypes.Device, error) {
	link, err := in.Link(Name)
	if err != nil {
		return link, nil, err
	}

	have, err := d.backend(link).Device(ctx)
	if !errdefs.IsUnavailable(err) {
		return link, have, err
	}

	d.log.Warn("replacing the WireGuard process", "err", err)
	if err := in.Delete(link.Index); err != nil {
		return link, nil, err
	}
	return link, nil, errdefs.ErrNotFound
}

// create creates the link, down and unconfigured. It falls back to wireguard-go if the kernel has no WireGuard.
func (d *Device) create(ctx context.Context, in *nl.Conn) (nl.Link, *wgtypes.Device, error) {
	if words := d.process.LastWords(); words != "" { // the first line of an earlier process's standard error
		d.log.Warn("the WireGuard process has failed", "err", words)
	}
	if err := d.process.Stop(ctx); err != nil { // a process that has lost its link may still hold the UDP port
		return nl.Link{}, nil, err
	}

	// d.noKernel forces the fallback. The kernel's link is created from the host's namespace, so that its UDP socket
	// stays there.
	err := error(unix.EOPNOTSUPP)
	if !d.noKernel {
		err = nl.With(func(host *nl.Conn) error { return host.AddWireGuard(Name, d.namespace.path) })
	}
	if errors.Is(err, unix.EOPNOTSUPP) {
		err = d.process.Start(ctx, Name, d.namespace.path)
	}
	if err != nil {
		return nl.Link{}, nil, err
	}

	link, err := in.Link(Name)
	return link, new(wgtypes.Device), err
}

// kernel is the kernel's WireGuard device in a namespace.
type kernel struct{ namespace string }

// Device returns the device's configuration and counters.
func (k kernel) Device(context.Context) (have *wgtypes.Device, err error) {
	err = k.with(func(c *wgctrl.Client) error {
		have, err = c.Device(Name)
		return err
	})
	return have, err
}

// Configure changes the device.
func (k kernel) Configure(_ context.Context, change wgtypes.Config) error {
	return k.with(func(c *wgctrl.Client) error { return c.ConfigureDevice(Name, change) })
}

func (k kernel) with(fn func(*wgctrl.Client) error) error {
	err := nl.Enter(k.namespace, func() error {
		c, err := wgctrl.New()
		if err != nil {
			return err
		}
		defer c.Close()
		return fn(c)
	})
	if err != nil {
		return fmt.Errorf("link %s: %w", Name, err)
	}
	return nil
}
