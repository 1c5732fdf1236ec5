package engine

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"syscall"

	"github.com/containerd/errdefs"

	"github.com/minictl/minictl/cmd/internal/api/apierror"
	"github.com/minictl/minictl/cmd/internal/api/forward"
	"github.com/minictl/minictl/cmd/internal/host/state"
	"github.com/minictl/minictl/netdriver/nl"
)

// ContainerDial connects to a TCP port from inside a container's network namespace: on its loopback, or else on an address of its own.
func (e *Execs) ContainerDial(ctx context.Context, ref string, port uint16) (*net.TCPConn, error) {
	c, err := e.containers.Find(ref)
	if err != nil {
		return nil, err
	}
	return dialInside(ctx, c.Spec().Name, c.Status(), port)
}

func dialInside(ctx context.Context, name string, status state.Status, port uint16) (conn *net.TCPConn, err error) {
	notRunning := apierror.Conflict("container %s is not running", name)
	if status.Pid == 0 {
		return nil, notRunning
	}

	addrs := []netip.Addr{netip.AddrFrom4([4]byte{127, 0, 0, 1}), netip.IPv6Loopback()}
	for _, ep := range status.Endpoints {
		if !ep.Hidden() {
			addrs = append(addrs, ep.Address.Addr(), ep.Address6.Addr())
		}
	}

	err = nl.Enter(fmt.Sprintf("/proc/%d/ns/net", status.Pid), func() (err error) {
		conn, err = dialFirst(ctx, addrs, port)
		return err
	})
	switch {
	case errdefs.IsNotFound(err): // the process has exited, and the status does not show that yet
		return nil, notRunning
	case errors.Is(err, syscall.ECONNREFUSED):
		return nil, apierror.New(forward.ErrRefused, "nothing listens on port %d in container %s", port, name)
	case err != nil:
		return nil, fmt.Errorf("connect to port %d in container %s: %w", port, name, err)
	}
	return conn, nil
}

// dialFirst returns the first connection that succeeds, or else the first error. It opens its sockets on the calling thread.
func dialFirst(ctx context.Context, addrs []netip.Addr, port uint16) (_ *net.TCPConn, first error) {
	for _, a := range addrs {
		if !a.IsValid() {
			continue
		}

		conn, err := new(net.Dialer).DialTCP(ctx, "tcp", netip.AddrPort{}, netip.AddrPortFrom(a, port))
		if err == nil {
			return conn, nil
		}
		if first == nil {
			first = err
		}
	}
	return nil, first
}
