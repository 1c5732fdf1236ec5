package daemon

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"

	"github.com/minictl/minictl/cmd/internal/host/network/discovery"
	"github.com/minictl/minictl/dnsd"
	"github.com/minictl/minictl/netdriver"
	"github.com/minictl/minictl/netdriver/firewall"
	"github.com/minictl/minictl/netdriver/nl"
	"github.com/minictl/minictl/netdriver/sandbox"
)

// sandboxes implements host.Sandboxes with netdriver/sandbox.
type sandboxes struct{}

// Create makes a namespace.
func (sandboxes) Create(ctx context.Context, path string) (netdriver.Sandbox, error) {
	return sandbox.Create(ctx, path)
}

// Remove removes a namespace.
func (sandboxes) Remove(path string) error { return sandbox.Remove(path) }

// DeleteInterfaces removes a namespace's interfaces.
func (sandboxes) DeleteInterfaces(path string) error { return sandbox.DeleteInterfaces(path) }

// DeleteNamedInterfaces removes some of a namespace's interfaces.
func (sandboxes) DeleteNamedInterfaces(path string, names []string) error {
	return sandbox.DeleteNamedInterfaces(path, names)
}

// List returns the namespaces in a directory.
func (sandboxes) List(dir string) ([]string, error) { return sandbox.List(dir) }

// SetSysctl writes a setting inside a namespace.
func (sandboxes) SetSysctl(path, key, value string) error {
	return sandbox.Do(path, func() error { return nl.SetSysctl(key, value) })
}

// Dial connects from inside a namespace.
func (sandboxes) Dial(ctx context.Context, path, network, address string) (c net.Conn, err error) {
	err = sandbox.Do(path, func() error {
		c, err = new(net.Dialer).DialContext(ctx, network, address)
		return err
	})
	return c, err
}

// OpenResolver opens sockets on 127.0.0.11 inside a namespace, and redirects port 53 of that address to them.
// The kernel chooses their ports, because the container may want port 53 itself.
func (sandboxes) OpenResolver(ctx context.Context, path string) (*discovery.Sockets, error) {
	var r discovery.Sockets
	err := sandbox.Do(path, func() (err error) {
		var lc net.ListenConfig
		if r.UDP, err = lc.ListenPacket(ctx, "udp4", dnsd.Address+":0"); err != nil {
			return err
		}
		if r.TCP, err = lc.Listen(ctx, "tcp4", dnsd.Address+":0"); err != nil {
			return errors.Join(err, r.UDP.Close())
		}
		return nil
	})
	if err != nil {
		return nil, fmt.Errorf("listen in %s: %w", path, err)
	}

	udp, tcp := portOf(r.UDP.LocalAddr()), portOf(r.TCP.Addr())
	if err := firewall.RedirectDNS(ctx, path, udp, tcp); err != nil {
		r.Close()
		return nil, err
	}
	return &r, nil
}

// RepairResolver restores the redirection to the resolver's sockets, and reports whether it was gone.
func (sandboxes) RepairResolver(ctx context.Context, path string, r *discovery.Sockets) (bool, error) {
	return firewall.RepairDNS(ctx, path, portOf(r.UDP.LocalAddr()), portOf(r.TCP.Addr()))
}

func portOf(a net.Addr) uint16 { return netip.MustParseAddrPort(a.String()).Port() }
