// Package mesh implements the routing mesh: a published port answers on every host, wherever its containers run, and
// the containers see the client's address.
//
// The hosts are endpoints of the ingress network, an overlay network for this purpose. A host without a container for a
// port forwards the connection over that network to a host that has one, keeping the source address. That host
// translates it to a container and marks the connection with its sender. Policy routing on the mark returns the replies
// to the first host, which undoes its own translation.
//
//	client ─▶ host A ─ DNAT to B's transit address ─▶ ingress ─▶ host B ─ DNAT ─▶ container
//	client ◀─ host A ◀─ ingress ◀─ routing table of A's mark ◀── host B ◀────────────┘
//
// A transit address is held by no interface: a route leads it to the receiving host. This package plans the mesh and
// writes its routes. The packet rules are in netdriver/firewall/mesh.go.
package mesh

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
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
	EnableForwarding(ctx context.Context, ipv6 bool) error
	SetMesh(ctx context.Context, m firewall.Mesh) error
}

// Mesh is this host's part of the routing mesh. Its methods must be called from the host's network namespace.
type Mesh struct {
	firewall Firewall

	mu      sync.Mutex
	spec    *Spec    // nil before Set and after Clear
	written *routing // the routing written for spec; nil if it must be read from the kernel
	home    *os.File // the host's network namespace, kept open for the path that Sandbox returns
}

// routing is the mesh's part of the kernel's routes and routing rules.
type routing struct {
	link     int // the interface's index
	priority int // of our routing rules, chosen to precede other programs' rules
	routes   []nl.GatewayRoute
	rules    []nl.Rule
}

// New returns a Mesh. It does not touch the kernel.
func New(f Firewall) *Mesh { return &Mesh{firewall: f} }

// Sandbox returns the host's network namespace as a sandbox, for its endpoint on the ingress network. The path stays
// valid for the life of the process.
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

// Set applies the differences from the last spec. The interface must exist if the host has addresses. Routes are added
// before, and removed after, the rules that need them.
func (m *Mesh) Set(ctx context.Context, spec Spec) error {
	m.mu.Lock()
	defer m.mu.Unlock()

	if m.written != nil && m.spec.Interface == spec.Interface && slices.Equal(m.spec.Self.Addresses, spec.Self.Addresses) {
		// Try the cached routing first. This fails if another program has changed the kernel's state.
		if _, err := m.apply(ctx, spec, m.written); err == nil {
			m.spec = &spec
			return nil
		}
	}

	if _, err := m.apply(ctx, spec, nil); err != nil {
		return fmt.Errorf("join ports with the other hosts: %w", err)
	}
	m.spec = &spec
	return nil
}

// Clear removes the packet rules and routing rules. The interface stays.
func (m *Mesh) Clear(ctx context.Context) error {
	m.mu.Lock()
	defer m.mu.Unlock()

	m.written = nil
	if err := errors.Join(m.endForwarded(ctx), m.firewall.SetMesh(ctx, firewall.Mesh{}), Prune()); err != nil {
		return fmt.Errorf("leave the other hosts' ports: %w", err)
	}
	m.spec = nil
	return nil
}

// endForwarded ends the connections that this host forwards to other hosts. Otherwise their packets would still be
// translated to transit addresses, and leave by the default route.
func (m *Mesh) endForwarded(ctx context.Context) error {
	if m.spec == nil {
		return nil
	}

	transit := m.spec.transit()
	// Remove the ports first, so that no new connections are forwarded.
	if err := m.firewall.SetMesh(ctx, firewall.Mesh{Interface: m.spec.Interface, Transit: transit}); err != nil {
		return err
	}

	_, _ = nl.DeleteFlows(ctx, func(f nl.Flow) bool { // best effort: a failure must not keep the host from leaving
		return f.Reply.Src != f.Orig.Dst && slices.ContainsFunc(transit, func(p netip.Prefix) bool { return p.Contains(f.Reply.Src.Addr()) })
	})
	return nil
}

// Repair undoes outside changes to the routes and routing rules and returns their number. The firewall repairs the
// packet rules.
func (m *Mesh) Repair(ctx context.Context) (int, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.spec == nil {
		return 0, nil
	}
	n, err := m.apply(ctx, *m.spec, nil)
	if err != nil {
		err = fmt.Errorf("repair the routes between the hosts' ports: %w", err)
	}
	return n, err
}

// apply implements Set and returns the number of routes and rules that were wrong. It asks the kernel if have is nil.
func (m *Mesh) apply(ctx context.Context, spec Spec, have *routing) (changed int, err error) {
	m.written = nil

	c, err := nl.Here()
	if err != nil {
		return 0, err
	}
	defer c.Close()

	if have == nil {
		if have, err = m.prepare(ctx, c, spec); err != nil {
			return 0, err
		}
	}

	p := derive(spec) // the desired routes and packet rules
	want := &routing{link: have.link, priority: have.priority, routes: p.routes, rules: p.rules(have.priority)}

	newRoutes, oldRoutes := diff(want.routes, have.routes)
	newRules, oldRules := diff(want.rules, have.rules)
	for _, route := range newRoutes {
		if err := c.SetGatewayRoute(have.link, route); err != nil {
			return 0, err
		}
	}

	for _, r := range newRules {
		if err := c.AddRule(r); err != nil {
			return 0, err
		}
	}

	if err := m.firewall.SetMesh(ctx, p.mesh); err != nil {
		return 0, err
	}

	var errs []error
	// Delete in reverse, so that a rule that routes by a host's mark never exists without the earlier rules that exempt
	// packets from it.
	slices.Reverse(oldRules)
	for _, r := range oldRules {
		errs = append(errs, c.DeleteRule(r))
	}

	for _, route := range oldRoutes {
		// SetGatewayRoute has already overwritten an old route with the same destination and table as a new one.
		replaces := func(n nl.GatewayRoute) bool { return n.To == route.To && n.Table == route.Table }
		if !slices.ContainsFunc(p.routes, replaces) {
			errs = append(errs, c.DeleteGatewayRoute(have.link, route))
		}
	}

	if err = errors.Join(errs...); err == nil {
		m.written = want
	}
	// damage counts the missing and extra rules, but not the rules whose priority alone has changed.
	return len(newRoutes) + len(oldRoutes) + damage(want.rules, have.rules), err
}

// prepare sets the interface up for forwarding, and lists the routes and rules.
func (m *Mesh) prepare(ctx context.Context, c *nl.Conn, spec Spec) (*routing, error) {
	rules, err := c.Rules()
	if err != nil {
		return nil, err
	}

	have := &routing{priority: priorityAmong(rules)}
	have.rules = slices.DeleteFunc(rules, foreign) // leaves out other programs' rules
	if len(spec.Self.Addresses) == 0 {
		return have, nil
	}

	link, err := c.Link(spec.Interface)
	if err != nil {
		return nil, err
	}
	if err := m.setSysctls(ctx, spec); err != nil {
		return nil, err
	}

	have.link = link.Index
	have.routes, err = c.GatewayRoutes(link.Index)
	return have, err
}

// setSysctls enables forwarding, loose reverse path filtering for forwarded clients, and route_localnet for replies to
// 127.0.0.1. The firewall drops other loopback traffic on the interface.
func (m *Mesh) setSysctls(ctx context.Context, spec Spec) error {
	conf := "net/ipv4/conf/" + spec.Interface
	err := errors.Join(nl.SetSysctl(conf+"/rp_filter", "2"), nl.SetSysctl(conf+"/route_localnet", "1"), m.firewall.EnableForwarding(ctx, false))
	if err != nil || !slices.ContainsFunc(spec.Self.Addresses, isSix) {
		return err
	}
	return m.firewall.EnableForwarding(ctx, true)
}

// Prune removes all mesh routing rules from the calling thread's namespace. The routes vanish with the interface.
func Prune() error {
	c, err := nl.Here()
	if err != nil {
		return err
	}
	defer c.Close()

	rules, err := c.Rules()
	if err != nil {
		return err
	}

	for _, r := range slices.DeleteFunc(rules, foreign) {
		if err := c.DeleteRule(r); err != nil && !errdefs.IsNotFound(err) {
			return err
		}
	}
	return nil
}

// diff compares two lists as sets.
func diff[T comparable](want, have []T) (missing, extra []T) {
	without := func(list, other []T) []T {
		there := make(map[T]bool, len(other))
		for _, v := range other {
			there[v] = true
		}
		return slices.DeleteFunc(slices.Clone(list), func(v T) bool { return there[v] })
	}
	return without(want, have), without(have, want)
}
