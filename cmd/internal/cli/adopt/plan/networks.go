package plan

import (
	"slices"
	"strings"

	"github.com/moby/moby/api/types/network"
	"github.com/moby/moby/client"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/cli/composefile"
)

// addNetworks plans the networks of the group's containers. A project's own are made from its files, and the others after Docker's.
func (p *Plan) addNetworks(projects []Project) {
	var changing []string
	for _, name := range p.Move.Networks {
		source := p.inv.Networks[name]
		wanted, isDeclared := declaredNetwork(projects, name)
		if !isDeclared {
			wanted = composefile.Network{Name: name, External: true, Options: p.optionsLike(source)}
		}

		isPortable := isDeclared || source.Driver == network.NetworkBridge || source.Driver == "overlay"
		switch {
		case slices.Contains(p.host.Networks, name):
		case isPortable:
			p.Networks = append(p.Networks, wanted)
		default:
			p.refuse("the external network %s has the driver %s. Create it for the cluster first, with Docker's settings: "+
				"see minictl network create --help", name, source.Driver)
		}

		subnets := subnetsOf(source)
		switch {
		case subnets == "" || source.Driver != network.NetworkBridge:
		case wanted.Options.IPAM != nil && len(wanted.Options.IPAM.Config) > 0:
			p.note("network %s keeps %s, but its gateway no longer leads to the host, and the host has no route to its containers. "+
				"Use extra_hosts: [host.docker.internal:host-gateway] and published ports. Doctor reports an overlap until Docker's network is removed",
				name, subnets)
		default:
			changing = append(changing, name+" ("+subnets+")")
		}
	}

	if len(changing) > 0 {
		p.note("these networks get other subnets, by default in 10.0.0.0/8: %s. Add that range to lists of trusted proxies and to "+
			"allow lists such as pg_hba.conf", strings.Join(changing, ", "))
	}
}

// checkConnectedNetworks refuses a container with a network that its files lack, as after docker network connect. To carry that network
// over would last only until the next deploy.
func (p *Plan) checkConnectedNetworks(c comparison) {
	if !c.container.Runs {
		return
	}
	for _, name := range c.container.Networks() {
		if slices.Contains(c.wantedNetworks(), name) || name == c.service.NetworkMode {
			continue
		}
		p.refuse("%s is on network %s, which its files do not give it. In %s, add that network to those of %s, keeping default if it has "+
			"listed none. Unless the files define it, add under the top-level networks:\n    %[2]s: {external: true}",
			c.container.Name, name, c.project.Dir, c.container.Service)
	}
}

// declaredNetwork returns a network as the project that owns it has it.
func declaredNetwork(projects []Project, name string) (composefile.Network, bool) {
	for _, project := range projects {
		for _, n := range project.App.Networks {
			if n.Name == name && !n.External {
				return n, true
			}
		}
	}
	return composefile.Network{}, false
}

// optionsLike returns the options of an overlay that does what a bridge of Docker's does.
func (p *Plan) optionsLike(source network.Summary) client.NetworkCreateOptions {
	options := client.NetworkCreateOptions{
		Driver:     "overlay",
		Scope:      "swarm",
		Attachable: true,
		Internal:   source.Internal,
		Labels:     map[string]string{api.LabelOneInterface: "true"},
	}
	if source.EnableIPv6 {
		options.EnableIPv6 = new(true)
	}

	var fixed []network.EndpointIPAMConfig
	for _, c := range p.inv.Of(p.Projects...) {
		if !slices.Contains(c.Networks(), source.Name) {
			continue
		}
		if given := c.Details.NetworkSettings.Networks[source.Name].IPAMConfig; given != nil && (given.IPv4Address.IsValid() || given.IPv6Address.IsValid()) {
			fixed = append(fixed, *given)
		}
	}
	if len(fixed) > 0 {
		options.IPAM = composefile.IPAMAround(source.IPAM.Config, fixed)
	}
	return options
}

func subnetsOf(n network.Summary) string {
	var subnets []string
	for _, config := range n.IPAM.Config {
		subnets = append(subnets, config.Subnet.String())
	}
	return strings.Join(subnets, ", ")
}
