package engine

import (
	"fmt"
	"net/netip"
	"slices"
	"time"

	"github.com/containerd/errdefs"
)

// shareConnections keeps containers from taking all the connections that this host can track, and tells who tries, each once in
// a minute.
func (e *Engine) shareConnections() {
	told := map[string]time.Time{}
	tell := func(spent []netip.Addr) {
		for _, who := range e.whose(spent) {
			if time.Since(told[who]) > time.Minute {
				told[who] = time.Now()
				e.log.Warn("new connections are refused: more have been begun than are left for all others", "of", who)
			}
		}
	}

	for {
		err := e.cfg.Firewall.Share(e.ctx, tell)
		if e.ctx.Err() != nil {
			return
		}
		e.log.Warn("a container may take all the connections that this host can track", "err", err)
		if errdefs.IsNotImplemented(err) {
			return
		}
		select {
		case <-time.After(watchAgain):
		case <-e.ctx.Done():
			return
		}
	}
}

// whose names the containers that have these addresses on this host, and others by the address.
func (e *Engine) whose(addrs []netip.Addr) []string {
	names := map[netip.Addr]string{}
	for _, b := range e.all() {
		for _, ep := range b.statusCopy().Endpoints {
			for _, p := range ep.Addresses() {
				names[p.Addr()] = "container " + b.specCopy().Name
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

// shareWarnings are docker info's.
func (e *Engine) shareWarnings() []string {
	var out []string
	for _, who := range e.whose(e.cfg.Firewall.Spent()) {
		out = append(out, fmt.Sprintf("WARNING: new connections of %s are refused: it has begun more than are left for all others on this host", who))
	}
	return out
}
