package wire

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

// ensure gives the network's parent, up. One that has to be made is remarked as the network's, beside others that use it.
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
			return nl.Link{}, fmt.Errorf("remark that network %s uses %s: %w", n.Name, p.name, err)
		}
	}
	if !l.Up {
		err = c.SetUp(l.Index)
	}
	if errors.Is(err, syscall.ENETDOWN) { // the interface below is the administrator's to switch on
		err = fmt.Errorf("%s is down, and so is its VLAN (ip link set %s up): %w", p.base, p.base, errors.Join(err, errdefs.ErrConflict))
	}
	return l, err
}

// add makes a parent.
func add(c *nl.Conn, n netdriver.Network, p parent) (nl.Link, error) {
	var err error
	if p.dummy {
		err = c.AddDummy(p.name)
	} else {
		base := nl.Link{}
		err = errdefs.ErrNotFound
		if p.vlan != 0 {
			base, err = c.Link(p.base)
		}
		if err != nil {
			return nl.Link{}, fmt.Errorf("option %s: this host has no interface %q, see ip link: %w", OptionParent, p.name, errdefs.ErrInvalidArgument)
		}
		err = c.AddVLAN(p.name, base.Index, p.vlan)
	}

	switch {
	case errors.Is(err, syscall.EOPNOTSUPP) && p.dummy:
		return nl.Link{}, fmt.Errorf("this machine's kernel lacks dummy interfaces (modprobe dummy), on which a network without a parent stands: give -o %s=eth0: %w",
			OptionParent, errdefs.ErrNotImplemented)
	case errors.Is(err, syscall.EOPNOTSUPP):
		return nl.Link{}, fmt.Errorf("option %s: this machine's kernel lacks VLANs (modprobe 8021q), so that %s cannot be made: %w", OptionParent, p.name, errdefs.ErrNotImplemented)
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

// release removes the parent, if it was made for the network and no other uses it.
func (d *Driver) release(c *nl.Conn, n netdriver.Network) error {
	p, err := d.kind.parent(n)
	if err != nil {
		return nil // there was never one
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
	return keepFor(c, l, slices.DeleteFunc(users, func(id string) bool { return id == n.ID.Short() }))
}

// keepFor leaves a parent to these networks; without any it goes.
func keepFor(c *nl.Conn, l nl.Link, users []string) error {
	if len(users) == 0 {
		return c.Delete(l.Index)
	}
	return c.SetAlias(l.Index, alias(users))
}

// Prune removes every parent that was made for networks none of which is in keep: what a crash, or a daemon that is cleaned
// up after, has left.
func (d *Driver) Prune(_ context.Context, keep []netdriver.NetworkID) error {
	d.mu.Lock()
	defer d.mu.Unlock()

	c, err := nl.Here()
	if err != nil {
		return err
	}
	defer c.Close()

	links, err := c.Links()
	if err != nil {
		return err
	}

	var errs []error
	for _, l := range links {
		users, ours := usersOf(l)
		left := slices.DeleteFunc(slices.Clone(users), func(id string) bool {
			return !slices.ContainsFunc(keep, func(k netdriver.NetworkID) bool { return k.Short() == id })
		})
		if !ours || len(left) == len(users) {
			continue
		}
		d.log.Info("left-over parent released", "networks", users, "link", l.Name)
		if err := keepFor(c, l, left); err != nil {
			errs = append(errs, fmt.Errorf("prune parent %s: %w", l.Name, err))
		}
	}
	return errors.Join(errs...)
}

// aliasPrefix starts the remark on a parent that was made; the networks that use it follow.
const aliasPrefix = "minictl network "

func alias(users []string) string { return aliasPrefix + strings.Join(users, " ") }

// usersOf are the networks that a parent was made for; ours is false if somebody else made it. A bridge's remark says the same.
func usersOf(l nl.Link) (users []string, ours bool) {
	text, ours := strings.CutPrefix(l.Alias, aliasPrefix)
	if !ours || l.Kind == netdriver.TypeBridge {
		return nil, false
	}
	for id := range strings.FieldsSeq(text) {
		users = append(users, netdriver.NetworkID(id).Short()) // earlier releases wrote the whole
	}
	return users, true
}
