package composefile

import (
	"strings"

	"github.com/compose-spec/compose-go/v2/types"
	"github.com/moby/moby/api/types/network"
)

// links returns the names that only this service has for others, as TARGET:ALIAS. Two services may mean different ones by an alias.
func (tr *networkTranslator) links() (out []string) {
	for _, link := range tr.given.Links {
		if name, alias, ok := strings.Cut(link, ":"); ok {
			out = append(out, tr.project.fullName(name)+":"+alias)
		}
	}
	for _, link := range tr.given.ExternalLinks {
		if strings.Contains(link, ":") {
			out = append(out, link)
		}
	}
	return out
}

// joinLinked gives a network to the services that are linked on the default bridge. Each host has a bridge of its own.
func (p *Project) joinLinked() {
	const key = "(links)" // no file can have it
	services := p.model.Services
	bridged := func(name string) bool { return services[name].NetworkMode == network.NetworkBridge }

	var linked []string
	for name, s := range services {
		for _, link := range s.Links {
			if target, _, _ := strings.Cut(link, ":"); bridged(name) && bridged(target) {
				linked = append(linked, name, target)
			}
		}
	}

	for _, name := range linked {
		s := services[name]
		s.NetworkMode, s.Networks = "", map[string]*types.ServiceNetworkConfig{key: nil}
		services[name] = s

		if p.model.Networks == nil {
			p.model.Networks = types.Networks{}
		}
		p.model.Networks[key] = types.NetworkConfig{Name: p.Name + "_links"}
	}
}
