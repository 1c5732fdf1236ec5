package networks

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/minictl/minictl/cmd/internal/host/network/catalog"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/netdriver"
)

// askTime is how long a plugin may take to show that it runs.
const askTime = 3 * time.Second

// delegator is a built-in driver that leaves the work to other programs, as CNI's does.
type delegator interface {
	Plugin(n netdriver.Network) string
	Ready(ctx context.Context, n netdriver.Network) error
}

// Carrier names the plugin that carries a network's packets, if any, and returns the network's RecordKey.
func (rd *Reader) Carrier(ctx context.Context, networkID string) (plugin, key string) {
	all, _ := rd.catalog.All(ctx) // then the network is not found
	n, err := catalog.Pick(all, networkID)
	if err != nil {
		return "", ""
	}

	if d, ok := rd.drivers.builtin[n.Driver].(delegator); ok {
		plugin = d.Plugin(n.ForDriver())
	} else if rd.drivers.plugin(n) != nil {
		plugin = n.Driver
	}
	return plugin, rd.RecordKey(n)
}

// PluginFaults says, by network name, which plugin does not answer and why. If ctx ends first, those still awaited are not blamed.
func (ps *Plugins) PluginFaults(ctx context.Context) map[string]string {
	asking, cancel := context.WithTimeoutCause(ctx, askTime, fmt.Errorf("no answer within %s", askTime))
	defer cancel()

	all, _ := ps.catalog.All(ctx) // networks that are not known yet wait for no plugin
	faults := map[string]string{}
	var mu sync.Mutex
	var wg sync.WaitGroup
	for _, n := range all {
		wg.Go(func() {
			if err := ps.askPluginsOf(asking, n); err != nil && ctx.Err() == nil {
				mu.Lock()
				defer mu.Unlock()
				faults[n.Name] = err.Error()
			}
		})
	}
	wg.Wait()
	return faults
}

func (ps *Plugins) askPluginsOf(ctx context.Context, n *catalog.Network) error {
	if d, ok := ps.drivers.builtin[n.Driver].(delegator); ok {
		return d.Ready(ctx, n.ForDriver())
	}
	if ps.registry == nil {
		return nil
	}

	for _, name := range ps.drivers.pluginsOf(n) {
		if err := ps.registry.Answers(ctx, name); err != nil {
			return err
		}
	}
	return nil
}

// PluginWarnings lists, for docker info, the networks that wait for a plugin, and the replicas whose ports one may not forward.
// Nobody sees the warnings of a replica's start.
func (ps *Plugins) PluginWarnings(ctx context.Context) (out []string) {
	for name, why := range ps.PluginFaults(ctx) {
		out = append(out, fmt.Sprintf("WARNING: network %s waits for its plugin: %s", name, why))
	}
	for _, c := range ps.containers.All() {
		for _, ep := range c.Status().Endpoints {
			if !ep.PortsUnconfirmed {
				continue
			}
			if service := c.Spec().Config.Labels[object.LabelServiceName]; service != "" {
				out = append(out, fmt.Sprintf("WARNING: plugin %s of network %s does not say that it forwards the ports of service %s: "+
					"give the service a route in their place", ep.Driver, ep.NetworkName, service))
			}
		}
	}
	slices.Sort(out)
	return out
}
