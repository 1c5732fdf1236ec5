// Package firewall manages the host's packet rules: published ports, masquerading, isolation between networks and
// access to the tunnel port.
//
// All rules live in one nftables table, `inet minictl`. The setters edit a spec (spec.go). The whole table is derived
// from the spec (plan.go) and written in one transaction (apply.go), so packets never see a partial update and
// rewriting repairs any outside change (repair.go). Two fixed tables, `ip minictl` and `ip6 minictl`, help to lead
// visitors of published ports through the host's own firewall (visitors.go).
//
// Other programs' tables are only read, to report rules that drop our traffic (blocks.go, refusals.go). The
// exceptions are docker's table (docker.go), and a firewall that the user has asked to open (open.go).
package firewall

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"net/netip"
	"slices"
	"sync"

	"github.com/containerd/errdefs"
)

// Firewall manages this host's table. It is safe for concurrent use. A method that fails changes neither the spec nor
// the kernel.
type Firewall struct {
	log *slog.Logger

	mu      sync.Mutex
	kernel  kernel // the connection to nftables
	spec    spec   // the desired state of the table
	inside  inside // a second table, in the WireGuard device's network namespace; see GuardTunnel
	held    bool   // between Hold and Sync
	written bool   // this process has written or adopted the table
	ignored string // a difference that remains after rewriting; see Repair

	reentry reentry

	wireGuard guard       // WireGuard's port and peers, which Blocks checks instead of VXLAN's if the port is set
	web       []uint16    // the reverse proxy's TCP ports, which Blocks checks too
	openPorts []HostPort  // the ports to open in the host's own firewall; see OpenHostFirewall
	checked   []passCheck // by the last call of Blocks

	bypassesDockerUser bool
	forwardingRecord   ForwardingRecord // nil: transit is never dropped
	wroteWhileHeld     bool             // see EnableForwarding
	lacksSocketMatch   bool             // see canMatchSockets
}

// New returns a Firewall with an empty spec. It binds to the network namespace in which it is first used. Rules left by
// an earlier process stay in force until the first change.
func New(log *slog.Logger) *Firewall {
	log = log.With("component", "firewall")
	return &Firewall{log: log, kernel: kernel{log: log}, spec: spec{}.clone()}
}

// Close closes the netlink connection. The rules stay in force, and the next call reconnects.
func (f *Firewall) Close() error {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.kernel.close()
}

// Hold defers all writes until Sync. A restarted daemon calls Hold, sets up everything that it finds and then calls
// Sync, so that the old rules serve running containers until the new ones are complete.
func (f *Firewall) Hold() {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.held = true
}

// IsHeld reports whether changes are waiting for Sync.
func (f *Firewall) IsHeld() bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.held
}

// Sync ends Hold and writes the table, unless it already matches the spec.
func (f *Firewall) Sync(ctx context.Context) error {
	f.mu.Lock()
	defer f.mu.Unlock()

	if err := f.barInside(); err != nil { // writes the table in WireGuard's namespace
		f.log.WarnContext(ctx, "the rules inside the tunnel stay as they were", "err", err)
	}

	if _, err := f.ensureReentry(f.spec); err != nil {
		return err
	}

	if f.adopt() {
		f.syncForeignChains(f.spec.bridges)
		f.written = true
	} else if err := f.restore(ctx); err != nil {
		return fmt.Errorf("write firewall table: %w", err)
	}
	f.held = false
	return errors.Join(ctx.Err(), f.removeUnusedReentry())
}

// adopt reports whether the kernel's table already matches the spec. The quota rules, which limit each source's share
// of the conntrack table, enter the spec only when EnforceQuotas first samples that table. So an earlier daemon's quota
// rules are accepted and added to the spec. A read error counts as a mismatch: the write that follows reports it.
func (f *Firewall) adopt() bool {
	withQuota := f.spec.clone()
	if _, capacity, err := conntrackUsage(); err == nil {
		withQuota.quota.capacity = capacity
	}

	for _, sp := range []spec{withQuota, f.spec} {
		if diff, err := f.kernel.differs(plan(sp)); diff == "" && err == nil {
			f.spec = sp
			return true
		}
	}
	return false
}

// SetBridge adds or replaces the rules for a bridge.
func (f *Firewall) SetBridge(ctx context.Context, b Bridge) error {
	if b.Interface == "" || len(b.Interface) > 15 {
		return fmt.Errorf("protect bridge %q: interface names have 1 to 15 bytes: %w", b.Interface,
			errdefs.ErrInvalidArgument)
	}
	b.Subnets, b.Gateways = slices.Clone(b.Subnets), slices.Clone(b.Gateways)
	return f.change(ctx, "protect bridge "+b.Interface, func(sp *spec) error {
		sp.bridges[b.Interface] = b
		return nil
	})
}

// RemoveBridge removes a bridge's rules, if any. Its ports are inactive until the bridge is set again.
func (f *Firewall) RemoveBridge(ctx context.Context, iface string) error {
	return f.change(ctx, "unprotect bridge "+iface, func(sp *spec) error {
		delete(sp.bridges, iface)
		return nil
	})
}

// SetPorts replaces all published ports of an owner, which is an endpoint's ID. It returns errdefs.ErrAlreadyExists if
// another owner holds one of them. It deletes the conntrack entries of changed UDP ports, so that a continuous flow
// moves to the new target.
func (f *Firewall) SetPorts(ctx context.Context, owner string, ports []Port) error {
	ports = slices.Clone(ports)
	var before []Port
	err := f.change(ctx, "publish ports of "+owner, func(sp *spec) error {
		before = sp.ports[owner]
		if len(ports) == 0 {
			delete(sp.ports, owner)
			return nil
		}
		sp.ports[owner] = ports
		return sp.checkPorts(owner, ports)
	})
	if err != nil {
		return err
	}

	if changed := changedUDP(before, ports); len(changed) > 0 {
		// Not fatal: the rules are in force, and stale entries expire 30 to 120 s after their last packet.
		if err := flushUDP(ctx, changed); err != nil {
			f.log.WarnContext(ctx, "stale UDP connections stay until they expire", "endpoint", owner, "err", err)
		}
	}
	return nil
}

// SetMembers restricts a UDP port to packets from members, the addresses of the cluster's hosts. VXLAN does not check
// the outer source address (RFC 7348 section 7), so otherwise any machine on the underlay could inject frames. A
// udpPort of 0 lifts the restriction.
func (f *Firewall) SetMembers(ctx context.Context, udpPort uint16, members []netip.Addr) error {
	return f.change(ctx, fmt.Sprintf("guard UDP port %d", udpPort), func(sp *spec) error {
		sp.guard = guard{}
		if udpPort != 0 {
			sp.guard = guard{port: udpPort, members: sortedAddrs(members)}
		}
		return nil
	})
}

// change applies edit to a copy of the spec, and keeps the copy once it is written. It skips the write if nothing
// changed and the table still exists.
func (f *Firewall) change(ctx context.Context, what string, edit func(*spec) error) error {
	f.mu.Lock()
	defer f.mu.Unlock()

	next := f.spec.clone()
	if err := edit(&next); err != nil {
		return err
	}

	upToDate := func() bool { return f.written && next.equal(f.spec) && f.kernel.present() == !next.empty() }
	if !f.held && !upToDate() {
		if err := f.write(ctx, next); err != nil {
			return fmt.Errorf("%s: %w", what, err)
		}
	}
	f.spec = next
	return nil
}

// write writes the table for sp. The first time, and whenever a bridge is added or removed, it also updates our rules
// in other programs' tables, which name the bridges. Callers hold mu.
func (f *Firewall) write(ctx context.Context, sp spec) error {
	if err := ctx.Err(); err != nil {
		return err
	}
	if err := f.prepareReentry(sp); err != nil {
		return err
	}
	if !f.written && len(f.openPorts) > 0 { // the table that is replaced may have led published ports past the host's firewall
		f.syncOpening(sp.bridges)
	}
	if err := f.kernel.apply(plan(sp)); err != nil {
		return err
	}
	if !f.written || !slices.Equal(slices.Sorted(maps.Keys(sp.bridges)), slices.Sorted(maps.Keys(f.spec.bridges))) {
		f.syncForeignChains(sp.bridges)
	}
	f.written = true
	return nil
}
