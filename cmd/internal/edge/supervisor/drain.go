package supervisor

import (
	"context"
	"log/slog"
	"os"
	"path/filepath"
	"time"

	"github.com/minictl/minictl/cmd/internal/edge/wire"
	"github.com/minictl/minictl/runtime/wait"
)

// drainCallTimeout keeps a proxy that hangs from delaying a shutdown.
const drainCallTimeout = 3 * time.Second

// Drain makes this host's health check fail while its proxy keeps serving, so that load balancers move their visitors to other
// hosts before the proxy ends. It lasts until Close, or until this process exits.
type Drain struct {
	clients   []*wire.Client
	noticedAt time.Time // when all load balancers can be expected to have given the host up
}

// StartDrain works with or without a running daemon.
func StartDrain(ctx context.Context, execRoot string) *Drain {
	d := &Drain{}
	var longest time.Duration
	for _, token := range listTokens(execRoot) {
		client, err := wire.Dial(filepath.Join(socketDir(execRoot, token), socketName))
		if err != nil {
			continue // the proxy has exited
		}
		d.clients = append(d.clients, client)
		longest = max(longest, setDraining(ctx, client, true), readInheritedDrainTime(execRoot))
	}
	d.noticedAt = time.Now().Add(longest)
	return d
}

// setDraining returns the proxy's drain time. That is zero if the call fails.
func setDraining(ctx context.Context, client *wire.Client, draining bool) time.Duration {
	ctx, cancel := context.WithTimeout(ctx, drainCallTimeout)
	defer cancel()

	drainTime, _ := client.SetDraining(ctx, draining)
	return drainTime
}

// Remaining returns how much longer the proxy should serve. It is zero if no load balancer checks this host.
func (d *Drain) Remaining() time.Duration { return max(time.Until(d.noticedAt), 0) }

// Wait waits for the Remaining time. It fails only if ctx ends.
func (d *Drain) Wait(ctx context.Context, log *slog.Logger) error {
	if remaining := d.Remaining(); remaining > 0 {
		log.Info("waiting for load balancers to notice that this host's health check fails", "for", remaining.Round(time.Second))
		wait.Sleep(ctx, remaining)
	}
	return ctx.Err()
}

// Close lets the health check pass again. d may be nil.
func (d *Drain) Close() {
	if d == nil {
		return
	}
	for _, client := range d.clients {
		client.Close()
	}
}

// drainBeforeOptOut returns how long state must be held back because it takes the proxy from this host while the cluster still
// has routes. Meanwhile the proxy keeps its routes and certificates. Only watchLoop calls it.
func (s *Supervisor) drainBeforeOptOut(ctx context.Context, state *clusterState) time.Duration {
	isOptedOut := !state.proxyWanted && len(state.routes) > 0
	// The other hosts shut a worker out of the edge network at once, so it would answer with errors. A closed port is better,
	// because load balancers then try another host.
	if !isOptedOut || s.cfg.Self().IsWorker() {
		s.optOutDrain.Close()
		s.optOutDrain = nil
		return 0
	}

	if s.optOutDrain == nil {
		s.optOutDrain = StartDrain(ctx, s.cfg.ExecRoot)
	}
	return s.optOutDrain.Remaining()
}

// drainWhileRemoved keeps the health check failing on a host that `node rm` has cut off from the replicas. Each call starts a new
// drain, which also covers a proxy that was started since. Only reconcileLoop calls it.
func (s *Supervisor) drainWhileRemoved(ctx context.Context) {
	previous := s.removedDrain
	defer previous.Close()

	s.removedDrain = nil
	if s.cfg.Removed() {
		s.removedDrain = StartDrain(ctx, s.cfg.ExecRoot)
	}
}

// saveDrainTime passes a proxy's drain time on to its successor, which knows of a load balancer only after two of its checks.
// A reboot often follows an upgrade sooner than that.
func (s *Supervisor) saveDrainTime(ctx context.Context, p *proxy) {
	drainTime := setDraining(ctx, p.client, false)
	if drainTime == 0 {
		return
	}
	if err := os.WriteFile(drainTimeFile(s.cfg.ExecRoot), []byte(drainTime.String()), 0o600); err != nil {
		s.cfg.Log.Warn("save how long load balancers need to notice a shutdown", "err", err)
	}
}

// readInheritedDrainTime returns what saveDrainTime has saved, or zero once the successor has had that long to learn its own.
func readInheritedDrainTime(execRoot string) time.Duration {
	info, err := os.Stat(drainTimeFile(execRoot))
	if err != nil {
		return 0
	}
	text, _ := os.ReadFile(drainTimeFile(execRoot)) // an unreadable file fails to parse
	drainTime, err := time.ParseDuration(string(text))
	if err != nil || time.Since(info.ModTime()) > drainTime {
		return 0
	}
	return drainTime
}
