// Package repair keeps the host's network working beside other programs. It restores the rules, links and rows that they
// remove, reports their rules that block containers, and keeps containers from exhausting connection tracking.
package repair

import (
	"context"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"time"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/host/network/catalog"
	"github.com/minictl/minictl/cmd/internal/host/network/ingress"
	"github.com/minictl/minictl/cmd/internal/host/state"
	"github.com/minictl/minictl/cmd/internal/host/state/inventory"
	"github.com/minictl/minictl/cmd/internal/pkg/background"
	"github.com/minictl/minictl/netdriver"
	"github.com/minictl/minictl/netdriver/firewall"
	"github.com/minictl/minictl/runtime/wait"
)

// Part restores its own kernel objects, and returns how many were wrong.
type Part interface {
	Repair(ctx context.Context) (int, error)
}

// Networks has drivers recreate endpoints.
type Networks interface {
	Driver(n *catalog.Network) netdriver.Driver
	Rejoin(ctx context.Context, n *catalog.Network, ep *state.Endpoint, sb netdriver.Sandbox) error
}

// Config holds the dependencies of a [Repairer].
type Config struct {
	Log        *slog.Logger
	Catalog    *catalog.Catalog
	Containers *inventory.Inventory
	Networks   Networks
	Firewall   *firewall.Firewall
	Overlay    netdriver.Driver
	Balancer   Part
	Resolvers  Part
	Ingress    Part

	// UnlessTearingDown calls fn unless a container's links are being removed.
	UnlessTearingDown func(fn func())
	// RetryPorts triggers another attempt to open the services' ports that were in use. It does not block.
	RetryPorts func()
	// RecheckHostAccess triggers the repair of the host's addresses and links on overlays. It does not block.
	RecheckHostAccess func()

	WatchRules  background.Watch // the host's packet rules, whoever writes them
	WatchPolicy background.Watch // its routing rules
	WatchLinks  LinkWatch
}

// LinkWatch is a [background.Watch] of the host's links. For an endpoint's port it reports only the removal, by calling
// lost, even if this daemon has removed the port.
type LinkWatch func(ctx context.Context, changed func(), lost func(netdriver.EndpointID)) error

// With returns the Watch that passes lost ports to a function, which must not block.
func (w LinkWatch) With(lost func(netdriver.EndpointID)) background.Watch {
	return func(ctx context.Context, changed func()) error { return w(ctx, changed, lost) }
}

// Repairer compares the kernel with the desired state.
type Repairer struct {
	cfg   Config
	drift drift
}

// New returns the Repairer of a host.
func New(cfg Config) *Repairer { return &Repairer{cfg: cfg} }

// Counts returns the number of repairs by kind; see [Kinds].
func (rp *Repairer) Counts() map[string]int { return rp.drift.counts() }

// Count records repairs that another part has made on its own.
func (rp *Repairer) Count(kind string, n int, found string) { rp.drift.add(kind, n, found) }

// Summary says what has been repaired, or returns "".
func (rp *Repairer) Summary() string { return rp.drift.summary() }

// Warnings returns the lines for docker info.
func (rp *Repairer) Warnings() []api.HostWarning {
	return append(rp.drift.warnings(), api.HostWarningsOf(rp.shareWarnings())...)
}

// Run repairs periodically, and soon after another program has made a change, until ctx ends.
func (rp *Repairer) Run(ctx context.Context) {
	var watches sync.WaitGroup
	defer watches.Wait()

	wake, rules, ownRules, policy := wait.NewWakeup(), wait.NewWakeup(), wait.NewWakeup(), wait.NewWakeup()
	rulesChanged := func() {
		if rp.cfg.Firewall.Untouched() {
			ownRules.Send()
			return
		}
		wake.Send()
		rules.Send()
	}
	portLost := func(id netdriver.EndpointID) {
		watches.Go(func() {
			if rp.needs(id) {
				wake.Send()
			}
		})
	}

	watches.Go(func() { rp.cfg.WatchRules.Follow(ctx, rp.cfg.Log, "packet rules", rulesChanged) })
	watches.Go(func() { rp.cfg.WatchLinks.With(portLost).Follow(ctx, rp.cfg.Log, "links", wake.Send) })
	watches.Go(func() { rp.cfg.WatchPolicy.Follow(ctx, rp.cfg.Log, "routing rules", policy.Send) })
	watches.Go(func() { rp.cfg.Firewall.KeepLegacyOpen(ctx) })

	tick := time.NewTicker(repairEvery)
	defer tick.Stop()
	for {
		check := rp.repair
		select {
		case <-tick.C:
		case <-wake:
		case <-ownRules:
			rp.cfg.RetryPorts() // a container may have released a port
			if !rp.cfg.Firewall.HasUncheckedTraffic() {
				continue
			}
			check = rp.FindBlocks // existing rules may block a new bridge or member
		case <-policy:
			check = rp.repairPorts
		case <-ctx.Done():
			return
		}

		began := time.Now()
		check(ctx)
		rp.rest(ctx, min(restFactor*time.Since(began), longestRest), rules)
	}
}

// stepWait bounds the wait for the end of a container's life-cycle step.
const stepWait = 5 * time.Second

// needs reports whether a container still has the endpoint. It first waits up to stepWait for the container's current
// life-cycle step, which may be removing the endpoint.
func (rp *Repairer) needs(id netdriver.EndpointID) bool {
	has := func(c *inventory.Container) bool {
		return slices.ContainsFunc(c.Status().Endpoints, func(ep state.Endpoint) bool { return ep.ID == string(id) })
	}

	for _, c := range rp.cfg.Containers.All() {
		if !has(c) {
			continue
		}
		if c.AwaitOp(stepWait) == nil {
			defer c.Op.Unlock()
		}
		return has(c)
	}
	return false
}

// After a round, Run pauses for restFactor times the round's duration, up to longestRest. A round takes time for every
// container, so a program that keeps changing rules would otherwise make Run use a whole processor.
const (
	restFactor  = 9
	longestRest = 5 * time.Second
)

// rest waits for d, but still restores the packet rules, because a host without them has no firewall.
func (rp *Repairer) rest(ctx context.Context, d time.Duration, rules wait.Wakeup) {
	for over := time.After(d); ; {
		select {
		case <-rules:
			rp.repairRules(ctx)
		case <-over:
			return
		case <-ctx.Done():
			return
		}
	}
}

// repairEvery is how often the kernel is checked without a notification of a change.
const repairEvery = 30 * time.Second

// repair compares rules, links and rows with the kernel's listing, and restores what differs.
func (rp *Repairer) repair(ctx context.Context) {
	rp.repairRules(ctx)
	rp.repairFailed(ctx, "rules for forwarding", rp.cfg.Firewall.UpdateTransit(ctx))
	rp.cfg.UnlessTearingDown(func() { rp.repairOverlays(ctx) }) // else the next round does it
	rp.repairBridges(ctx)
	rp.cfg.RecheckHostAccess()
	rp.repairInContainers(ctx, rp.cfg.Balancer, "services")
	rp.repairInContainers(ctx, rp.cfg.Resolvers, "the resolver")
	rp.repairPorts(ctx)
	rp.FindBlocks(ctx)
}

func (rp *Repairer) repairRules(ctx context.Context) {
	wrong, err := rp.cfg.Firewall.Repair(ctx)
	if wrong != "" {
		rp.drift.add("nft", 1, wrong)
		rp.cfg.Log.Warn("repaired the packet rules: another program has changed them", "found", wrong)
	}
	rp.repairFailed(ctx, "packet rules", err)
}

func (rp *Repairer) repairOverlays(ctx context.Context) {
	overlay, ok := rp.cfg.Overlay.(selfRepairer)
	if !ok {
		return
	}

	found, err := overlay.Repair(ctx)
	for kind, n := range found {
		if n > 0 {
			rp.drift.add(kind, n, fmt.Sprintf("overlays: %s, %d", kind, n))
			rp.cfg.Log.Warn("repaired the overlays: another program has changed them", "kind", kind, "count", n)
		}
	}
	rp.repairFailed(ctx, "overlays", err)
}

// FindBlocks logs other programs' rules that drop containers' packets, each once. Those are the operator's to change.
func (rp *Repairer) FindBlocks(ctx context.Context) {
	blocks, err := rp.cfg.Firewall.Blocks(ctx)
	if err != nil {
		rp.repairFailed(ctx, "others' rules", err)
		return
	}

	for _, b := range rp.drift.block(blocks) {
		rp.cfg.Log.Warn("another program's rules drop the packets of containers",
			"bridge", b.Bridge, "table", b.Family+" "+b.Table, "chain", b.Chain, "help", b.Help())
	}
}

// repairInContainers restores the rules that programs in containers have changed. target is what the rules lead to.
func (rp *Repairer) repairInContainers(ctx context.Context, rules Part, target string) {
	n, err := rules.Repair(ctx)
	if n > 0 {
		rp.drift.add("nft", n, fmt.Sprintf("the rules that lead to %s, in %d containers", target, n))
		rp.cfg.Log.Warn("repaired rules in containers: their programs have changed them", "target", target, "count", n)
	}
	rp.repairFailed(ctx, "the rules that lead to "+target, err)
}

func (rp *Repairer) repairFailed(ctx context.Context, what string, err error) {
	if err != nil && ctx.Err() == nil {
		rp.cfg.Log.Error("compare the kernel with the desired state", "what", what, "err", err)
	}
}

// repairPorts restores the ingress routes.
func (rp *Repairer) repairPorts(ctx context.Context) {
	n, err := rp.cfg.Ingress.Repair(ctx)
	if n > 0 {
		rp.drift.add("link", n, fmt.Sprintf("%d routes of %s were wrong", n, ingress.Link))
		rp.cfg.Log.Warn("repaired the way to other hosts' ports: another program has changed its routes", "count", n)
	}
	rp.repairFailed(ctx, "routes of "+ingress.Link, err)
}

// selfRepairer is a driver that knows all its endpoints, and so can repair them itself.
type selfRepairer interface {
	Repair(ctx context.Context) (drift map[string]int, err error)
}

// linkChecker is a driver that counts a network's missing links.
type linkChecker interface {
	Missing(ctx context.Context, n netdriver.Network, endpoints []netdriver.EndpointID) (int, error)
}

// repairBridges recreates the links that were removed from bridges.
func (rp *Repairer) repairBridges(ctx context.Context) {
	for _, n := range rp.cfg.Catalog.Local() {
		if m, ok := rp.cfg.Networks.Driver(n).(linkChecker); ok {
			rp.repairFailed(ctx, "network "+n.Name, rp.repairBridge(ctx, n, m))
		}
	}
}

func (rp *Repairer) repairBridge(ctx context.Context, n *catalog.Network, m linkChecker) error {
	type joined struct {
		endpoint state.Endpoint
		sandbox  netdriver.Sandbox
	}

	var here []joined
	var ids []netdriver.EndpointID
	for _, c := range rp.cfg.Containers.All() {
		if !c.Op.TryLock() {
			continue // in the middle of a life-cycle step: the next round checks it
		}
		defer c.Op.Unlock()
		st := c.Status()
		for _, ep := range st.Endpoints {
			if ep.NetworkID == n.ID && st.Running() {
				here = append(here, joined{ep, netdriver.Sandbox{ID: c.ID, Path: st.SandboxPath}})
				ids = append(ids, netdriver.EndpointID(ep.ID))
			}
		}
	}

	if len(here) == 0 {
		return nil // an empty bridge is created again with its first container
	}

	missing, err := m.Missing(ctx, n.ForDriver(), ids)
	if err != nil || missing == 0 {
		return err
	}

	rp.drift.add("link", missing, fmt.Sprintf("%d links of network %s were missing", missing, n.Name))
	rp.cfg.Log.Warn("repaired a bridge: another program has removed links of it", "network", n.Name, "count", missing)
	for _, p := range here {
		if err := rp.cfg.Networks.Rejoin(ctx, n, &p.endpoint, p.sandbox); err != nil {
			return err
		}
	}
	return nil
}
