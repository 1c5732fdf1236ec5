package engine

import (
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/moby/moby/api/types/network"

	"github.com/minictl/minictl/cmd/internal/apierror"
	"github.com/minictl/minictl/cmd/internal/state"
	"github.com/minictl/minictl/dnsd"
	"github.com/minictl/minictl/runtime/container"
)

// parseLink reads --link's CONTAINER[:ALIAS].
func parseLink(s string) (target, alias string, err error) {
	target, alias, ok := strings.Cut(s, ":")
	if !ok {
		alias = target
	}
	if target == "" || alias == "" || strings.Contains(alias, ":") {
		return "", "", apierror.Invalid("bad format for links: %s", s)
	}
	return target, alias, nil
}

// linkZone is the names that one container alone has for others of a network: nil if it has none.
func (e *Engine) linkZone(ep state.Endpoint, links []string) *dnsd.Zone {
	if len(links) == 0 {
		return nil
	}

	hosts := e.hostsOf(ep)
	var out []dnsd.Host
	for _, l := range links {
		target, alias, err := parseLink(l)
		if err != nil {
			continue // checked when it was asked for
		}
		for _, h := range hosts {
			if slices.Contains(h.Names, target) {
				// The first name is what an address resolves back to: that stays the container's own.
				out = append(out, dnsd.Host{Names: []string{"", alias}, Addrs: h.Addrs})
			}
		}
	}
	return dnsd.NewZone(ep.NetworkName, out)
}

// keepLinks checks the links of a container on the default bridge, and writes down whom they mean: a name may become
// another's. Elsewhere links are the endpoint's.
func (e *Engine) keepLinks(spec *container.Spec) error {
	h := spec.HostConfig
	if len(h.Links) == 0 || h.NetworkMode.IsUserDefined() {
		return nil
	}

	const sense = "This would result in undefined behavior"
	if h.NetworkMode != network.NetworkBridge {
		return apierror.Invalid("conflicting options: %s type networking can't be used with links. %s", h.NetworkMode, sense)
	}

	links := slices.Clone(h.Links)
	for i, l := range links {
		target, alias, err := parseLink(l)
		if err != nil {
			return err
		}
		b, err := e.find(target)
		if err != nil {
			return apierror.Invalid("could not get container for %s: %v", target, err) // a 404 would make clients pull the image
		}
		if b.specCopy().HostConfig.NetworkMode.IsHost() {
			return apierror.Invalid("conflicting options: host type networking can't be used with links. %s", sense)
		}
		links[i] = b.id + ":" + alias
	}

	h.Links = links
	return nil
}

// bridgeLink is one of a container's links on the default bridge, with the container that it leads to.
type bridgeLink struct {
	alias  string
	target container.Spec
	status state.Status
}

// bridgeLinks are a container's links on the default bridge. One to a container that has been removed is gone with it.
func (e *Engine) bridgeLinks(spec *container.Spec) []bridgeLink {
	var out []bridgeLink
	if spec.HostConfig.NetworkMode != network.NetworkBridge {
		return nil
	}
	for _, l := range spec.HostConfig.Links {
		id, alias, _ := strings.Cut(l, ":")
		if b, err := e.find(id); err == nil {
			out = append(out, bridgeLink{alias, b.specCopy(), b.statusCopy()})
		}
	}
	return out
}

// endpoint is where the linked container is reached; nil while it is not on the default bridge.
func (l *bridgeLink) endpoint() *state.Endpoint {
	for _, ep := range l.status.Endpoints {
		if ep.Key == network.NetworkBridge {
			return &ep
		}
	}
	return nil
}

// hostsLines call the linked container by the alias, by its hostname and by its name.
func (l *bridgeLink) hostsLines() (lines []string) {
	ep := l.endpoint()
	if ep == nil {
		return nil
	}
	names := l.alias + " " + l.target.Hostname()
	if l.alias != l.target.Name {
		names += " " + l.target.Name
	}
	for _, p := range ep.Addresses() {
		lines = append(lines, p.Addr().String()+"\t"+names+"\n")
	}
	return lines
}

// linked gives a container's specification with the variables of its links, which the container's own ones win over. The
// linked containers have to run.
func (e *Engine) linked(spec *container.Spec) (*container.Spec, error) {
	var env []string
	for _, l := range e.bridgeLinks(spec) {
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

// tellLinked writes the address of a container that has started into the hosts files of those that link to it.
func (e *Engine) tellLinked(b *box) {
	for _, other := range e.all() {
		spec := other.specCopy()
		if !other.statusCopy().Running() {
			continue
		}
		for _, l := range e.bridgeLinks(&spec) {
			if l.target.ID != b.id {
				continue
			}
			if err := e.rewriteLink(spec.ID, &l); err != nil {
				e.log.Error("tell a container where one that it links to is now", "container", spec.ID, "err", err)
			}
		}
	}
}

// rewriteLink replaces the lines of a link in the hosts file of the container that has it.
func (e *Engine) rewriteLink(id string, l *bridgeLink) error {
	path := filepath.Join(e.dir(id), "hosts")
	old, err := os.ReadFile(path)
	if err != nil {
		return fmt.Errorf("read container's hosts: %w", err)
	}
	lines, drop := l.hostsLines(), map[string]bool{}
	for line := range strings.Lines(string(old)) {
		_, names, _ := strings.Cut(line, "\t")
		drop[line] = slices.ContainsFunc(lines, func(l string) bool { return strings.HasSuffix(l, "\t"+names) })
	}
	return writeFile(path, editLines(old, drop, lines))
}

// shownLinks are the links in the form in which docker's inspect has them: /db:/web/alias.
func (e *Engine) shownLinks(spec *container.Spec) []string {
	var out []string
	for _, l := range e.bridgeLinks(spec) {
		out = append(out, "/"+l.target.Name+":/"+spec.Name+"/"+l.alias)
	}
	return out
}
