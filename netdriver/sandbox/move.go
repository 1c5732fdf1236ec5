package sandbox

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/containerd/errdefs"

	"github.com/minictl/minictl/netdriver"
	"github.com/minictl/minictl/netdriver/nl"
)

// hostNameMarker precedes a moved link's original name at the end of its alias, the kernel's free-text label of a link.
// The whole alias reads "minictl endpoint ID ADDRESSES lent as NAME".
const hostNameMarker = " lent as "

// hostName returns the original name of a link that MoveIn moved. ok is false for any other link.
func hostName(alias string) (home string, ok bool) {
	if !strings.HasPrefix(alias, aliasPrefix) {
		return "", false
	}
	_, home, ok = strings.Cut(alias, hostNameMarker)
	return home, ok && home != ""
}

// MoveIn moves a link that a network plugin created on the host into a sandbox (a container's network namespace), as
// the endpoint's interface. Call Configure next. The alias is set first, so that the link is recognizable in either
// namespace. c is the host's Conn.
func MoveIn(c *nl.Conn, link string, e netdriver.Endpoint, s netdriver.Sandbox) error {
	l, err := c.Link(link)
	if err != nil {
		return err
	}
	if _, _, ours := parseAlias(l.Alias); ours {
		return fmt.Errorf("link %s is another endpoint's: %w", link, errdefs.ErrAlreadyExists)
	}

	if err := c.SetAlias(l.Index, Alias(e)+hostNameMarker+link); err != nil {
		return err
	}
	if err := c.Move(l.Index, e.Interface, s.Path); err != nil {
		return errors.Join(err, c.SetAlias(l.Index, ""))
	}
	return nil
}

// FindMoved returns the endpoint's moved interface in the sandbox at path. It returns ErrNotFound if the interface or
// the sandbox is missing.
func FindMoved(path string, id netdriver.EndpointID) (nl.Link, error) {
	c, err := nl.At(path)
	if err != nil {
		return nl.Link{}, err
	}
	defer c.Close()

	links, err := c.Links()
	if err != nil {
		return nl.Link{}, err
	}

	for _, l := range links {
		if _, moved := hostName(l.Alias); moved && BelongsTo(l, id) {
			return l, nil
		}
	}
	return nl.Link{}, fmt.Errorf("find the interface of endpoint %s: %w", id, errdefs.ErrNotFound)
}

// MoveOut undoes MoveIn: it moves the interface, if any, to the calling thread's namespace under its original name.
func MoveOut(path string, id netdriver.EndpointID) error {
	l, err := FindMoved(path, id)
	if errdefs.IsNotFound(err) {
		return nil
	}
	if err != nil {
		return err
	}

	home, _ := hostName(l.Alias)
	in, err := nl.At(path)
	if err != nil {
		return err
	}
	defer in.Close()

	if err := in.Move(l.Index, home, nl.Self); err != nil {
		return err
	}

	return nl.With(func(host *nl.Conn) error {
		back, err := host.Link(home)
		if err != nil {
			return err
		}
		return host.SetAlias(back.Index, "")
	})
}

// Announce advertises a moved interface's addresses once it is up. It is not an error if the link stays down, since its
// plugin may bring it up later. c is the host's Conn.
func Announce(ctx context.Context, c *nl.Conn, p Interface) error {
	in, err := nl.At(p.Sandbox.Path)
	if err != nil {
		return err
	}
	defer in.Close()

	l, err := in.Link(p.Endpoint.Interface)
	if err != nil {
		return err
	}

	if err := awaitUp(ctx, in, announceTime, l.Index); err != nil {
		return ctx.Err()
	}

	// Frames are lost until the peer's bridge port is forwarding. The peer may be in another namespace, so check that
	// the host's link with that index really is the other end of the veth pair.
	if port, err := c.LinkAt(l.Peer); l.Kind == "veth" && err == nil && port.Kind == "veth" && port.Peer == l.Index {
		if err := awaitUp(ctx, c, announceTime, port.Index); err != nil {
			return ctx.Err()
		}
	}
	if len(l.MAC) == 0 {
		return nil
	}
	return in.SetMAC(l.Index, l.MAC) // even an unchanged MAC makes the kernel advertise the addresses
}
