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

// askTime is the timeout of a plugin's health check.
const askTime = 3 * time.Second

// delegator is a built-in driver that runs external programs, such as the CNI driver.
type delegator interface {
	Plugin(n netdriver.Network) string
	Ready(ctx context.Context, n netdriver.Network) error
}

// Carrier names the plugin that carries a network's packets, if any, and returns the network's RecordKey.
func (rd *Reader) Carrier(ctx context.Context, networkID string) (plugin, key string) {
	all, _ := rd.catalog.All(ctx) // after an error, Pick finds no network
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

// PluginFaults checks the plugins of all networks, and returns the error messages by network name. Checks that are
// still running when ctx ends are not reported.
func (ps *Plugins) PluginFaults(ctx context.Context) map[string]string {
	asking, cancel := context.WithTimeoutCause(ctx, askTime, fmt.Errorf("no answer within %s", askTime))
	defer cancel()

	all, _ := ps.catalog.All(ctx) // after an error, there are no networks to check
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

// askPluginsOf returns an error if one of a network's plugins is not ready.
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

// PluginWarnings returns warnings for docker info about plugins that do not answer, and plugins that have not confirmed
// that they forward a service's ports. The ports are reported here because no client sees the warnings of a replica's
// start.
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
