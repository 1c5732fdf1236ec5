package doctor

import (
	"fmt"
	"slices"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/problem"
)

// pluginDown is the finding for a network in h.Plugins. It is a warning, since many plugins are not in the packets' way.
func (h Host) pluginDown(network string) api.Finding {
	return problem.PluginDown.New(network+" on "+h.Name, api.Finding{
		Hosts: []string{h.Name}, On: h.Name,
		Cause:  fmt.Sprintf("On %s, network %s waits for its plugin: %s.", h.Name, network, h.Plugins[network]),
		Advice: "Start or repair the plugin there. Until then no container can start on the network, so leave those that run alone.",
	})
}

// Describe names the network of a trace's destination, and says where doctor's sight ends.
func (e Endpoint) Describe() string {
	switch {
	case e.Plugin == "":
		return e.Network
	case e.Unnamed:
		return fmt.Sprintf("%s, by address only; the plugin %s takes over between the containers", e.Network, e.Plugin)
	}
	return fmt.Sprintf("%s; the plugin %s takes over between the containers", e.Network, e.Plugin)
}

// explainPluginLoss describes packets that vanish where doctor cannot look.
func (tr Trace) explainPluginLoss(f *api.Finding, dst Endpoint) {
	*f = problem.PluginPath.New(dst.Network, *f)
	f.Cause = fmt.Sprintf("%s gets no reply from %s (%s on %s). The plugin %s carries the packets between their interfaces, "+
		"and doctor cannot follow them there.", tr.From.Name, tr.To.Name, dst.Addr, dst.Network, dst.Plugin)
	f.Advice = fmt.Sprintf("Check the plugin's daemon, routes and policy on %s.", list(f.Hosts))
	if tr.From.Host != tr.To.Host {
		f.Advice += " It must connect the hosts itself, and may need ports of its own."
	}
}

// CheckPluginHosts returns what the two hosts know of a failure on a plugin's network. Our own tunnels have no part in that.
func (tr Trace) CheckPluginHosts(facts Facts) (out []api.Finding) {
	dst, _ := tr.Destination()
	for _, h := range facts.Hosts {
		if h.Name != tr.From.Host && h.Name != tr.To.Host {
			continue
		}

		if h.Plugins[dst.Network] != "" {
			f := h.pluginDown(dst.Network)
			f.Severity = api.SeverityError
			out = append(out, f)
		}
		out = append(out, Host{Name: h.Name, NoForward: h.NoForward}.findings(false)...)
	}

	parting := slices.DeleteFunc(Diagnose(facts.Between(tr.From.Host, tr.To.Host)), func(f api.Finding) bool { return !cuts(problem.Of(f)) })
	return append(parting, out...)
}
