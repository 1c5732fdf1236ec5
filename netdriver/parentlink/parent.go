package parentlink

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"syscall"

	"github.com/containerd/errdefs"

	"github.com/minictl/minictl/netdriver"
	"github.com/minictl/minictl/netdriver/nl"
)

// A parent is the host interface that carries a macvlan or ipvlan network. It is "ours" if minictl created it, as a
// VLAN or a dummy device. The link alias of such a parent lists its users: the short IDs of the networks on it.

// ensure returns the network's parent, creating it if necessary. If the parent is ours, ensure adds the network to its
// alias and brings it up.
func (d *Driver) ensure(c *nl.Conn, n netdriver.Network) (nl.Link, error) {
	p, err := d.kind.parent(n)
	if err != nil {
		return nl.Link{}, err
	}
	l, err := c.Link(p.name)
	if errdefs.IsNotFound(err) {
		l, err = add(c, n, p)
	}
	if err != nil {
		return nl.Link{}, err
	}

	users, ours := usersOf(l)
	if !ours {
		return l, nil
	}

	if id := n.ID.Short(); !slices.Contains(users, id) {
		if err := c.SetAlias(l.Index, alias(append(users, id))); err != nil {
			return nl.Link{}, fmt.Errorf("record that network %s uses %s: %w", n.Name, p.name, err)
		}
	}
	if !l.Up {
		err = c.SetUp(l.Index)
	}
	if errors.Is(err, syscall.ENETDOWN) { // we do not bring up the administrator's interfaces
		err = fmt.Errorf("%s is down, and so is its VLAN (ip link set %s up): %w", p.base, p.base, errors.Join(err, errdefs.ErrConflict))
	}
	return l, err
}

// add creates a dummy or VLAN parent.
func add(c *nl.Conn, n netdriver.Network, p parent) (nl.Link, error) {
	var err error
	if p.dummy {
		err = c.AddDummy(p.name)
	} else {
		// A named parent can be created only if it is a VLAN of an existing interface.
		base := nl.Link{}
		err = errdefs.ErrNotFound
		if p.vlan != 0 {
			base, err = c.Link(p.base)
		}
		if err != nil {
			return nl.Link{}, fmt.Errorf("option %s: this host has no interface %q, see ip link: %w",
				OptionParent, p.name, errdefs.ErrInvalidArgument)
		}
		err = c.AddVLAN(p.name, base.Index, p.vlan)
	}

	switch {
	case errors.Is(err, syscall.EOPNOTSUPP) && p.dummy:
		return nl.Link{}, fmt.Errorf("this machine's kernel lacks dummy interfaces (modprobe dummy), "+
			"on which a network without a parent stands: give -o %s=eth0: %w",
			OptionParent, errdefs.ErrNotImplemented)
	case errors.Is(err, syscall.EOPNOTSUPP):
		return nl.Link{}, fmt.Errorf("option %s: this machine's kernel lacks VLANs (modprobe 8021q), so that %s cannot be made: %w",
			OptionParent, p.name, errdefs.ErrNotImplemented)
	case err != nil:
		return nl.Link{}, err
	}

	l, err := c.Link(p.name)
	if err != nil {
		return nl.Link{}, err
	}
	l.Alias = alias([]string{n.ID.Short()})
	if err := c.SetAlias(l.Index, l.Alias); err != nil {
		return nl.Link{}, errors.Join(err, c.Delete(l.Index))
	}
	return l, nil
}

// release removes the network from its parent's users, and deletes the parent if it is ours and now unused.
func (d *Driver) release(c *nl.Conn, n netdriver.Network) error {
	p, err := d.kind.parent(n)
	if err != nil {
		return nil // no parent was created for invalid options
	}

	l, err := c.Link(p.name)
	if errdefs.IsNotFound(err) {
		return nil
	}
	if err != nil {
		return err
	}

	users, _ := usersOf(l)
	if !slices.Contains(users, n.ID.Short()) {
		return nil
	}
	return setUsers(c, l, slices.DeleteFunc(users, func(id string) bool { return id == n.ID.Short() }))
}

// setUsers records the networks that use a parent, or deletes the parent if there are none.
func setUsers(c *nl.Conn, l nl.Link, users []string) error {
	if len(users) == 0 {
		return c.Delete(l.Index)
	}
	return c.SetAlias(l.Index, alias(users))
}

// Prune releases our parents from all networks that are not in keep, and deletes those that become unused.
func (d *Driver) Prune(_ context.Context, keep []netdriver.NetworkID) error {
	stale := func(id string) bool {
		return !slices.ContainsFunc(keep, func(k netdriver.NetworkID) bool { return k.Short() == id })
	}

	return d.locked(func(c *nl.Conn) error {
		return c.EachLink(func(l nl.Link) error {
			users, _ := usersOf(l)
			if !slices.ContainsFunc(users, stale) {
				return nil
			}

			d.log.Info("left-over parent released", "networks", users, "link", l.Name)
			if err := setUsers(c, l, slices.DeleteFunc(users, stale)); err != nil {
				return fmt.Errorf("prune parent %s: %w", l.Name, err)
			}
			return nil
		})
	})
}

// aliasPrefix starts the alias of a parent that we created. The short IDs of its networks follow.
const aliasPrefix = "minictl network "

func alias(users []string) string { return aliasPrefix + strings.Join(users, " ") }

// usersOf returns the networks that use a parent. ours is false if we did not create it. Bridges are excluded, because
// the bridge driver uses the same prefix.
func usersOf(l nl.Link) (users []string, ours bool) {
	text, ours := strings.CutPrefix(l.Alias, aliasPrefix)
	if !ours || l.Kind == netdriver.TypeBridge {
		return nil, false
	}
	return strings.Fields(text), true
}
