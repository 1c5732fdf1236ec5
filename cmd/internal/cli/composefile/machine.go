package composefile

import (
	"maps"
	"slices"
	"strings"

	"github.com/moby/moby/api/types/network"
)

// hostPath is a path of the host that a service mounts.
type hostPath struct {
	path    string
	written bool
}

func (p hostPath) overlaps(o hostPath) bool { return within(p.path, o.path) || within(o.path, p.path) }

// machines returns the host for each service that the files do not place, should it need one. Placement follows the data: services
// that belong together stay where they are. Others get Home if they need something of that machine, and otherwise "" for the project's host.
func (t *translation) machines(all []*service) map[*service]string {
	free := slices.DeleteFunc(slices.Clone(all), (*service).placed)
	had := value(t.site.ExistingData)
	hasHost := len(had.Services) > 0 || len(had.VolumeBindings) > 0 // a new project comes to the services that need a machine
	related := func(a, b *service) bool { return a.tiedTo(b) || a.meets(b) || a.looksFor(b) || b.looksFor(a) }

	out := map[*service]string{}
	for _, group := range groups(free, related) {
		var host string
		switch hosts := had.hostsOf(group); {
		case needsHome(group):
			host = t.site.Home
		case len(hosts) == 1:
			host = hosts[0]
		case hasHost && len(hosts) == 0 && suitsAnyHost(group):
		case slices.ContainsFunc(group, (*service).needsMachine):
			host = t.site.Home
		}
		for _, s := range group {
			out[s] = host
		}
	}
	return out
}

// needsMachine reports whether it matters to a service which machine it runs on, other than for its volumes.
func (s *service) needsMachine() bool {
	return s.needs.reason != "" || s.needs.usesFolder && s.t.site.Folder != ""
}

// projectHost returns the host for what needs one host, and no particular one.
func (t *translation) projectHost() string {
	if t.site.Host == "" {
		t.app.AssumesHost = true
		return t.site.Home
	}
	return t.site.Host
}

// meets reports whether two services may reach each other through their host: by a path, or by its network.
func (s *service) meets(o *service) bool {
	listens := func(s *service) bool { return onHostNetwork(&s.spec) || len(s.run.host.PortBindings) > 0 }
	return onHostNetwork(&s.spec) && listens(o) || onHostNetwork(&o.spec) && listens(s) ||
		slices.ContainsFunc(s.needs.paths, func(p hostPath) bool { return slices.ContainsFunc(o.needs.paths, p.overlaps) })
}

// looksFor reports whether a service expects another on its host: as a proxy on the socket, or behind the gateway's address. The
// second is only a guess, which does not count for a service that has a host already.
func (s *service) looksFor(o *service) bool {
	return s.needs.usesSocket && proxyOf(&o.ServiceConfig) != "" ||
		s.needs.usesGateway && onHostNetwork(&o.spec) && len(value(s.t.site.ExistingData).hostsOf([]*service{s})) == 0
}

// suitsAnyHost reports whether every host has what a group needs. Unless one of the group is on the host's network, the gateway's
// address stands for a program that the user has installed on Home. A proxy looks for other stacks' containers, which their labels keep
// on their homes.
func suitsAnyHost(group []*service) bool {
	hasListener := slices.ContainsFunc(group, func(s *service) bool { return onHostNetwork(&s.spec) })
	return !slices.ContainsFunc(group, func(s *service) bool {
		return s.needs.isParticular || s.needs.usesGateway && !hasListener || s.isProxy()
	})
}

// needsHome reports whether a group expects something that is not its own on its host: the project's folder, files that it only
// reads, other containers, or an address.
func needsHome(group []*service) bool {
	var paths []hostPath
	for _, s := range group {
		if s.needs.usesFolder && s.t.site.Folder != "" || proxyOf(&s.ServiceConfig) != "" || s.joinsStranger() || s.hasAddress() {
			return true
		}
		paths = append(paths, s.needs.paths...)
	}

	return slices.ContainsFunc(paths, func(p hostPath) bool {
		return !slices.ContainsFunc(paths, func(w hostPath) bool { return w.written && w.overlaps(p) })
	})
}

// joinsStranger reports whether the service shares something with a container that is not of the project.
func (s *service) joinsStranger() bool {
	h := s.run.host
	return h.NetworkMode.IsContainer() || h.PidMode.IsContainer() || h.IpcMode.IsContainer() || len(h.VolumesFrom) > len(s.lenders)
}

// hasAddress reports whether the service has a port on an address that not every host has.
func (s *service) hasAddress() bool {
	return slices.ContainsFunc(slices.Concat(slices.Collect(maps.Values(s.run.host.PortBindings))...), func(b network.PortBinding) bool {
		return b.HostIP.IsValid() && !b.HostIP.IsLoopback() && !b.HostIP.IsUnspecified()
	})
}

// hostsOf returns where a group is: each service on the host of its volumes, or else on the one that it is kept on.
func (h ExistingData) hostsOf(group []*service) (hosts []string) {
	for _, s := range group {
		found := h.volumeHosts(s)
		if kept := h.KeptOn[s.spec.Name]; len(found) == 0 && kept != "" {
			found = []string{kept}
		}
		hosts = appendNew(hosts, found...)
	}
	return hosts
}

// volumeHosts returns the hosts of a service's volumes. Where it has not used one yet, it would join those who have.
func (h ExistingData) volumeHosts(s *service) (hosts []string) {
	for _, m := range containerSpec(&s.spec).Mounts {
		users := slices.DeleteFunc(slices.Clone(h.VolumeBindings), func(b VolumeBinding) bool { return b.Volume != m.Source })
		own := slices.ContainsFunc(users, func(b VolumeBinding) bool { return b.Service == s.spec.Name })
		for _, b := range users {
			if !own || b.Service == s.spec.Name {
				hosts = appendNew(hosts, b.Host)
			}
		}
	}

	for _, b := range h.VolumeBindings {
		if b.Service == s.spec.Name && b.Anonymous {
			hosts = appendNew(hosts, b.Host)
		}
	}
	return hosts
}

// onHost begins the constraint that keeps a service on one host.
const onHost = "node.hostname=="

// HostOf returns the one host that some constraints name, or "".
func HostOf(constraints []string) string {
	for _, c := range constraints {
		if host, ok := strings.CutPrefix(strings.ReplaceAll(c, " ", ""), onHost); ok {
			return host
		}
	}
	return ""
}
