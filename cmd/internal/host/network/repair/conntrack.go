package repair

import (
	"context"
	"fmt"
	"net/netip"
	"slices"
	"time"

	"github.com/containerd/errdefs"

	"github.com/minictl/minictl/cmd/internal/pkg/background"
	"github.com/minictl/minictl/runtime/wait"
)

// ShareConnections keeps any container from filling the host's connection-tracking table, until ctx ends.
// It logs each offender at most once a minute.
func (rp *Repairer) ShareConnections(ctx context.Context) {
	loggedAt := map[string]time.Time{}
	logOverQuota := func(overQuota []netip.Addr) {
		for _, who := range rp.owners(overQuota) {
			if time.Since(loggedAt[who]) > time.Minute {
				loggedAt[who] = time.Now()
				rp.cfg.Log.Warn("new connections are refused: the source has used up its share of connection tracking", "of", who)
			}
		}
	}

	for {
		err := rp.cfg.Firewall.EnforceQuotas(ctx, logOverQuota)
		if ctx.Err() != nil {
			return
		}
		rp.cfg.Log.Warn("a container may take all the connections that this host can track", "err", err)
		if errdefs.IsNotImplemented(err) {
			return
		}
		if !wait.Sleep(ctx, background.RetryPause) {
			return
		}
	}
}

// owners returns the names of the local containers that have these addresses. Other addresses are returned as text.
func (rp *Repairer) owners(addrs []netip.Addr) []string {
	names := map[netip.Addr]string{}
	for _, c := range rp.cfg.Containers.All() {
		for _, ep := range c.Status().Endpoints {
			for _, p := range ep.Addresses() {
				names[p.Addr()] = "container " + c.Spec().Name
			}
		}
	}

	var out []string
	for _, a := range addrs {
		if name, ok := names[a]; ok {
			out = append(out, name)
		} else {
			out = append(out, a.String())
		}
	}

	slices.Sort(out)
	return slices.Compact(out)
}

// shareWarnings returns the lines for docker info.
func (rp *Repairer) shareWarnings() []string {
	var out []string
	for _, who := range rp.owners(rp.cfg.Firewall.OverQuota()) {
		out = append(out, fmt.Sprintf("WARNING: new connections of %s are refused: it has used up its share of this host's connection tracking",
			who))
	}
	return out
}
