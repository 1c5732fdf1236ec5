package discovery

import (
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/moby/moby/api/types/network"

	"github.com/minictl/minictl/cmd/internal/api/apierror"
	"github.com/minictl/minictl/cmd/internal/host/state"
	"github.com/minictl/minictl/cmd/internal/host/state/inventory"
	"github.com/minictl/minictl/cmd/internal/services/naming"
	"github.com/minictl/minictl/dnsd"
	"github.com/minictl/minictl/runtime/container"
)

// ParseLink parses --link's CONTAINER[:ALIAS].
func ParseLink(s string) (target, alias string, err error) {
	target, alias, ok := strings.Cut(s, ":")
	if !ok {
		alias = target
	}
	if target == "" || alias == "" || strings.Contains(alias, ":") {
		return "", "", apierror.Invalid("bad format for links: %s", s)
	}
	return target, alias, nil
}

// linkZone returns the aliases that one container of a stack has for others on a network.
func (nm *Names) linkZone(ep state.Endpoint, stack string, links []string, meaningOf func(target string) naming.Meaning) *dnsd.Zone {
	runningByOwner := map[naming.Owner][]dnsd.Host{}
	var out []dnsd.Host
	for _, l := range links {
		target, alias, err := ParseLink(l)
		if err != nil {
			continue // validated when the link was created
		}

		meaning := meaningOf(strings.ToLower(target))
		if !meaning.AppliesTo(ep.NetworkID) {
			continue
		}
		scope := nm.cfg.Directory.ScopeOf(ep.NetworkID, stack, meaning.Owner)
		if runningByOwner[meaning.Owner] == nil {
			runningByOwner[meaning.Owner] = nm.hostsOf(ep, scope)
		}

		isTarget := func(h dnsd.Host) bool {
			return slices.Contains(h.Names, target) || slices.Contains(h.Names, strings.ToLower(target))
		}
		hosts := runningByOwner[meaning.Owner]
		if !slices.ContainsFunc(hosts, isTarget) {
			hosts = nm.cfg.Directory.Hosts(ep.NetworkID, scope)
		}
		for _, h := range hosts {
			if isTarget(h) {
				// The first name answers PTR queries, and an alias must not.
				out = append(out, dnsd.Host{Names: []string{"", alias}, Addrs: h.Addrs})
			}
		}
	}
	return dnsd.NewZone(ep.NetworkName, out)
}

// ResolveLinks validates the links of a container on the default bridge, and replaces names by IDs, since a name can be reused.
// On other networks, links belong to the endpoint.
func (nm *Names) ResolveLinks(spec *container.Spec) error {
	h := spec.HostConfig
	if len(h.Links) == 0 || h.NetworkMode.IsUserDefined() {
		return nil
	}

	const undefinedBehavior = "This would result in undefined behavior"
	if h.NetworkMode != network.NetworkBridge {
		return apierror.Invalid("conflicting options: %s type networking can't be used with links. %s", h.NetworkMode, undefinedBehavior)
	}

	links := slices.Clone(h.Links)
	for i, l := range links {
		target, alias, err := ParseLink(l)
		if err != nil {
			return err
		}
		c, err := nm.cfg.Containers.Find(target)
		if err != nil {
			return apierror.Invalid("could not get container for %s: %v", target, err) // a 404 would make clients pull the image
		}
		if c.Spec().HostConfig.NetworkMode.IsHost() {
			return apierror.Invalid("conflicting options: host type networking can't be used with links. %s", undefinedBehavior)
		}
		links[i] = c.ID + ":" + alias
	}

	h.Links = links
	return nil
}

// bridgeLink is a link on the default bridge, with its target.
type bridgeLink struct {
	alias  string
	target container.Spec
	status state.Status
}

// bridgeLinks returns a container's links on the default bridge, except links to removed containers.
func (nm *Names) bridgeLinks(spec *container.Spec) []bridgeLink {
	var out []bridgeLink
	for id, alias := range spec.BridgeLinks() {
		if c, err := nm.cfg.Containers.Find(id); err == nil {
			out = append(out, bridgeLink{alias, c.Spec(), c.Status()})
		}
	}
	return out
}

// endpoint returns the target's endpoint on the default bridge, or nil.
func (l *bridgeLink) endpoint() *state.Endpoint {
	for _, ep := range l.status.Endpoints {
		if ep.Key == network.NetworkBridge {
			return &ep
		}
	}
	return nil
}

// hostsLines returns the target's lines of /etc/hosts, with alias, hostname and name.
func (l *bridgeLink) hostsLines() (lines []string) {
	ep := l.endpoint()
	if ep == nil {
		return nil
	}
	names := l.alias + " " + l.target.Hostname()
	if l.alias != l.target.Name {
		names += " " + l.target.Name
	}
	for _, p := range ep.InboundAddresses() {
		lines = append(lines, p.Addr().String()+"\t"+names+"\n")
	}
	return lines
}

// WithLinkEnv returns spec with the environment variables of its links. The container's own variables take precedence.
// The linked containers must be running.
func (nm *Names) WithLinkEnv(spec *container.Spec) (*container.Spec, error) {
	var env []string
	for _, l := range nm.bridgeLinks(spec) {
		name := "/" + spec.Name + "/" + l.alias
		if !l.status.Running() {
			return nil, apierror.Conflict("Cannot link to a non running container: /%s AS %s", l.target.Name, name)
		}
		ep := l.endpoint()
		if ep == nil {
			return nil, apierror.Conflict("Cannot link to /%s, as it does not belong to the default network", l.target.Name)
		}
		link := container.Link{
			Name: name, Address: ep.Addresses()[0].Addr(), Ports: slices.Collect(maps.Keys(l.target.Config.ExposedPorts)), Env: l.target.Config.Env,
		}
		env = append(env, link.Environment()...)
	}

	if len(env) == 0 {
		return spec, nil
	}

	out, config := *spec, *spec.Config
	config.Env = append(env, config.Env...)
	out.Config = &config
	return &out, nil
}

// UpdateLinks writes a started container's address into the hosts files of the containers that link to it.
func (nm *Names) UpdateLinks(c *inventory.Container) {
	for _, other := range nm.cfg.Containers.All() {
		spec := other.Spec()
		if !other.Status().Running() {
			continue
		}
		for _, l := range nm.bridgeLinks(&spec) {
			if l.target.ID != c.ID {
				continue
			}
			if err := nm.rewriteLink(spec.ID, &l, l.hostsLines()); err != nil {
				nm.cfg.Log.Error("update a link in a container's hosts file", "container", spec.ID, "err", err)
			}
		}
	}
}

// rewriteLink replaces the lines of a link in the hosts file of the container with that ID.
func (nm *Names) rewriteLink(id string, l *bridgeLink, lines []string) error {
	path := filepath.Join(nm.cfg.Containers.Dir(id), "hosts")
	old, err := os.ReadFile(path)
	if err != nil {
		return fmt.Errorf("read container's hosts: %w", err)
	}
	drop := map[string]bool{}
	for line := range strings.Lines(string(old)) {
		fields := strings.Fields(line) // the target's address and name may have changed
		drop[line] = len(fields) > 2 && fields[1] == l.alias && fields[2] == l.target.Hostname()
	}
	return writeFile(path, editLines(old, drop, lines))
}

// Unlink removes a container's link with that alias. Its variables stay until the next start. c.Op must be held.
func (nm *Names) Unlink(c *inventory.Container, alias string) error {
	spec := c.Spec()
	host := *spec.HostConfig
	host.Links = nil

	for _, l := range nm.bridgeLinks(&spec) {
		if l.alias != alias {
			host.Links = append(host.Links, l.target.ID+":"+l.alias)
		} else if c.Status().Running() {
			if err := nm.rewriteLink(c.ID, &l, nil); err != nil {
				return err
			}
		}
	}

	c.EditSpec(func(s *container.Spec) { s.HostConfig = &host })
	return c.Save()
}

// InspectLinks returns the links as docker inspect shows them: /db:/web/alias.
func (nm *Names) InspectLinks(spec *container.Spec) []string {
	var out []string
	for _, l := range nm.bridgeLinks(spec) {
		out = append(out, "/"+l.target.Name+":/"+spec.Name+"/"+l.alias)
	}
	return out
}
