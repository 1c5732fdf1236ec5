package encryption

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/containerd/errdefs"

	"github.com/minictl/minictl/cluster/data/node"
	"github.com/minictl/minictl/cluster/network/rpc"
)

var (
	callKey    = rpc.Call[node.TunnelKey, struct{}]{Name: "tunnel-key", Callers: rpc.Members, Idempotent: true}
	callReport = rpc.Call[struct{}, Report]{Name: "tunnel-report", Callers: rpc.Members, Idempotent: true}
)

// callTimeout bounds a call to a member.
const callTimeout = 2 * time.Second

// Report is the state of one host's WireGuard tunnel, which encrypts containers' traffic to the other hosts.
type Report struct {
	Userspace bool      `json:"userspace,omitempty"` // its kernel lacks WireGuard
	Fault     string    `json:"fault,omitempty"`     // why it is not up
	Reached   []node.ID `json:"reached,omitempty"`   // the members that answer through it
}

// Handlers returns the calls that this package serves.
func (k *Reconciler) Handlers() rpc.Handlers {
	return rpc.Handlers{
		callKey.Handle(k.serveKey),
		callReport.Handle(k.serveReport),
	}
}

// serveKey takes the caller's own new key, and returns once the tunnel has it.
func (k *Reconciler) serveKey(ctx context.Context, key node.TunnelKey) (struct{}, error) {
	id := rpc.Peer(ctx)
	if _, ok := publicKey(id, key); !ok {
		return struct{}{}, fmt.Errorf("that is no tunnel key of node %s: %w", id, errdefs.ErrInvalidArgument)
	}

	if err := k.hear(id, key); err != nil {
		return struct{}{}, err
	}

	if t := k.device(); t != nil {
		t.ApplyKeys(context.WithoutCancel(ctx))
	}

	return struct{}{}, nil
}

// A member may announce keyBurst keys at once, and then one every keyInterval. Each key reconfigures the tunnel, and
// delays this host's own key rotation. A refused key still arrives later with the member's node record.
const (
	keyBurst    = 10
	keyInterval = 10 * time.Second
)

// hear records a key that a member has announced, unless the member exceeds the rate limit.
func (k *Reconciler) hear(id node.ID, key node.TunnelKey) error {
	announced := announcedKey{TunnelKey: key, epoch: k.cfg.Host.State().Epoch}

	k.mu.Lock()
	defer k.mu.Unlock()

	// k.rested holds the time at which each member has its full burst again. Each key postpones that by keyInterval.
	now := time.Now()
	maps.DeleteFunc(k.rested, func(_ node.ID, at time.Time) bool { return !at.After(now) })

	rested := cmp.Or(k.rested[id], now).Add(keyInterval)
	if rested.Sub(now) > keyBurst*keyInterval {
		return fmt.Errorf("node %s changes its tunnel key too often: %w", id, errdefs.ErrResourceExhausted)
	}

	k.told[id], k.heard, k.rested[id] = announced, now, rested
	return nil
}

func (k *Reconciler) serveReport(context.Context, struct{}) (Report, error) {
	t := k.device()
	if t == nil {
		return Report{}, rpc.ErrStarting
	}

	return k.report(t), nil
}

// report returns the tunnel's report. If that has no fault, it adds the last error of Follow, such as a full disk.
func (k *Reconciler) report(t Tunnel) Report {
	r := t.Report()

	k.mu.Lock()
	defer k.mu.Unlock()

	r.Fault = cmp.Or(r.Fault, k.fault)

	return r
}

// tell sends this host's public key to all hosts, even those that seem down, since gossip may not have found them yet.
// A host that misses the call finds the key in this host's node record.
func (k *Reconciler) tell(ctx context.Context, key node.TunnelKey) {
	callAll(ctx, k, func(node.ID) bool { return true }, callKey, key)
}

// ask returns the reports of the hosts that answer, including this one.
func (k *Reconciler) ask(ctx context.Context) map[node.ID]Report {
	reports := callAll(ctx, k, k.cfg.Host.Alive, callReport, struct{}{})
	if t := k.device(); t != nil {
		reports[k.cfg.Host.State().Self.ID] = k.report(t)
	}

	return reports
}

// away names the hosts that seem up although their daemons do not answer. Such hosts would miss a new key. Gossip alone
// cannot tell: it notices a stopped daemon late, and then takes a dial-out host for dead.
func (k *Reconciler) away(ctx context.Context) (names []string) {
	t := k.device()
	if t == nil {
		return nil
	}

	self, reached := k.cfg.Host.State().Self.ID, t.Report().Reached
	runs := func(id node.ID) bool { return id != self && (slices.Contains(reached, id) || k.cfg.Host.Alive(id)) }
	answers := callAll(ctx, k, runs, callReport, struct{}{})

	for _, n := range hosts(k.cfg.Host.Known()) {
		if _, answered := answers[n.ID]; runs(n.ID) && !answered {
			names = append(names, n.Name)
		}
	}

	return names
}

// callAll calls the other hosts that are wanted, all at once, and returns the answers that arrive in time.
func callAll[Req, Resp any](ctx context.Context, k *Reconciler, wanted func(node.ID) bool, call rpc.Call[Req, Resp], req Req) map[node.ID]Resp {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()

	self := k.cfg.Host.State().Self.ID
	to := slices.DeleteFunc(hosts(k.cfg.Host.Known()), func(n node.Node) bool { return n.ID == self || !wanted(n.ID) })

	answers, err := call.DoAll(ctx, k.cfg.Host, to, req)
	if err != nil {
		k.cfg.Log.Debug("a member does not answer", "err", err)
	}
	return answers
}
