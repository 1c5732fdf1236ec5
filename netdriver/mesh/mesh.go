// Package mesh has a port answer on every host, wherever the containers are that serve it, and with the client's own address.
//
// The hosts are endpoints of one network. A host that has no container for a connection hands it over to one that has, by that
// network and with the client's address as it is. The other host translates it to a container, and remembers by a mark on the
// connection who handed it over: the answers carry the mark when they are routed, and a rule leads them back there, where the
// first translation is undone. So the client talks with the host that it asked.
//
//	client ─▶ host A ─ publish: to a door of B ─▶ ingress ─▶ host B ─ publish: to a container ─▶ container
//	client ◀─ host A ◀──────────── ingress ◀─ table of A's mark ◀─ host B ◀─────────────────────┘
//
// The packet rules are in netdriver/firewall (mesh.go); here are the routes, and what follows from what.
package mesh

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"sync"

	"github.com/containerd/errdefs"

	"github.com/minictl/minictl/netdriver"
	"github.com/minictl/minictl/netdriver/firewall"
	"github.com/minictl/minictl/netdriver/nl"
)

// Firewall writes the packet rules.
type Firewall interface {
	SetMesh(ctx context.Context, m firewall.Mesh) error
}

// Mesh is this host's part. Its methods have to be called from threads in the host's own network namespace.
type Mesh struct {
	firewall Firewall

	mu   sync.Mutex
	wish *Wish // nil: none has been stated
	home *os.File
}

// New gives a Mesh that has changed nothing yet.
func New(f Firewall) *Mesh { return &Mesh{firewall: f} }

// Sandbox is the host's own network namespace, for the endpoint by which it is on the network. The file stays open as long as
// this process lives, and its path stays good.
func (m *Mesh) Sandbox() (netdriver.Sandbox, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.home == nil {
		f, err := os.Open(nl.Self)
		if err != nil {
			return netdriver.Sandbox{}, fmt.Errorf("open the host's network namespace: %w", err)
		}
		m.home = f
	}
	return netdriver.Sandbox{ID: "host", Path: fmt.Sprintf("/proc/self/fd/%d", m.home.Fd())}, nil
}

// Set brings the kernel to the wish. The interface has to be there. Ways come before the rules that need them, and go after.
func (m *Mesh) Set(ctx context.Context, w Wish) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	if _, err := m.apply(ctx, w); err != nil {
		return fmt.Errorf("join ports with the other hosts: %w", err)
	}
	m.wish = &w
	return nil
}

// Clear removes all but the interface.
func (m *Mesh) Clear(ctx context.Context) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	if err := errors.Join(m.firewall.SetMesh(ctx, firewall.Mesh{}), Prune()); err != nil {
		return fmt.Errorf("leave the other hosts' ports: %w", err)
	}
	m.wish = nil
	return nil
}

// Repair makes up for what others did to the routes, and tells how many were wrong. The packet rules have their own.
func (m *Mesh) Repair(ctx context.Context) (int, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.wish == nil {
		return 0, nil
	}
	n, err := m.apply(ctx, *m.wish)
	if err != nil {
		err = fmt.Errorf("repair the routes between the hosts' ports: %w", err)
	}
	return n, err
}

// apply tells how many routes and rules it had to change.
func (m *Mesh) apply(ctx context.Context, w Wish) (changed int, err error) {
	c, err := nl.Here()
	if err != nil {
		return 0, err
	}
	defer c.Close()

	link, err := c.Link(w.Interface)
	if err != nil {
		return 0, err
	}

	if err := setSysctls(w); err != nil {
		return 0, err
	}

	haveWays, err := c.Ways(link.Index)
	if err != nil {
		return 0, err
	}

	haveRules, err := c.MarkedRules()
	if err != nil {
		return 0, err
	}

	p := derive(w)
	newWays, oldWays := diff(p.ways, haveWays)
	newRules, oldRules := diff(p.rules, slices.DeleteFunc(haveRules, foreign))
	for _, way := range newWays {
		if err := c.SetWay(link.Index, way); err != nil {
			return 0, err
		}
	}

	for _, r := range newRules {
		if err := c.AddMarkedRule(r); err != nil {
			return 0, err
		}
	}

	if err := m.firewall.SetMesh(ctx, p.mesh); err != nil {
		return 0, err
	}

	var errs []error
	for _, r := range oldRules {
		errs = append(errs, c.DeleteMarkedRule(r))
	}

	for _, way := range oldWays {
		if !slices.ContainsFunc(p.ways, func(n nl.Way) bool { return n.To == way.To && n.Mark == way.Mark }) { // else it was replaced
			errs = append(errs, c.DeleteWay(link.Index, way))
		}
	}
	return len(newWays) + len(oldWays) + len(newRules) + len(oldRules), errors.Join(errs...)
}

// setSysctls lets packets come whose sources are reached by other interfaces, and answers to 127.0.0.1. The firewall keeps
// everything else of 127.0.0.0/8 from coming in there.
func setSysctls(w Wish) error {
	conf := "net/ipv4/conf/" + w.Interface
	err := errors.Join(nl.SetSysctl(conf+"/rp_filter", "2"), nl.SetSysctl(conf+"/route_localnet", "1"), nl.SetSysctl(nl.Forwarding, "1"))
	if err != nil || !slices.ContainsFunc(w.Self.Addresses, isSix) {
		return err
	}
	return nl.ForwardIPv6()
}

// Prune removes the routing rules of every mesh from the calling thread's namespace. Routes go with the interface.
func Prune() error {
	c, err := nl.Here()
	if err != nil {
		return err
	}
	defer c.Close()

	rules, err := c.MarkedRules()
	if err != nil {
		return err
	}

	for _, r := range slices.DeleteFunc(rules, foreign) {
		if err := c.DeleteMarkedRule(r); err != nil && !errdefs.IsNotFound(err) {
			return err
		}
	}
	return nil
}

// foreign tells whether a rule is about somebody else's mark.
func foreign(r nl.Marked) bool { return r.Mark&firewall.MeshMask != firewall.MeshMarks }

// diff compares two lists as sets.
func diff[T comparable](want, have []T) (missing, extra []T) {
	without := func(list, other []T) []T {
		return slices.DeleteFunc(slices.Clone(list), func(v T) bool { return slices.Contains(other, v) })
	}
	return without(want, have), without(have, want)
}
