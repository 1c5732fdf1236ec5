package deploy

import (
	"fmt"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/cli/composefile"
)

// resolveSite determines a stack's site: its home host, and the project's folder on that host. A compose file assumes a
// single machine, and the home stands in for that machine, for example for bind mounts. This function gathers the facts
// from which Project.Site decides.
func (d *deployer) resolveSite(project *composefile.Project, stack *stackState) (composefile.Site, error) {
	caller := composefile.Caller{Host: stack.localHostname(), Local: d.console.Local(), Recreates: d.recreate, KeepsSecrets: d.keepSecrets}
	if d.takeover != nil {
		caller.Chosen = caller.Host
	}
	if d.home != "" {
		caller.Chosen = stack.node(d.home).Description.Hostname
		if caller.Chosen == "" {
			return composefile.Site{}, fmt.Errorf("--home: the cluster has no host %s: see minictl node ls", d.home)
		}
		// A script that always names the home must still be able to deploy during that host's outage.
		if caller.Chosen != stack.Home && !takesReplicas(stack.node(d.home)) {
			return composefile.Site{}, fmt.Errorf("--home: %s is down, paused or drained: choose a host that minictl node ls shows as "+
				"ready and active, or run minictl node update --availability active %[1]s", caller.Chosen)
		}
	}

	cluster := composefile.Cluster{Stack: stack.Stack, Bindings: stack.bindings, Configs: stack.configs}
	for _, node := range stack.nodes {
		cluster.Hosts = append(cluster.Hosts, node.Description.Hostname)
	}
	for _, service := range stack.ownServices() {
		cluster.Services = append(cluster.Services, service.Spec)
	}
	for _, service := range stack.services {
		if service.Spec.Labels[api.LabelStack] != stack.name {
			cluster.OtherServices = append(cluster.OtherServices, service.Spec)
		}
	}
	site := project.Site(cluster, caller)
	site.HomeNode = new(stack.node(site.Home))
	site.KeepsBinds = d.takeover != nil
	return site, nil
}
