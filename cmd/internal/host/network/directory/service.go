package directory

import (
	"maps"
	"net/netip"
	"slices"
	"strconv"
	"strings"

	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cluster"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/host/state"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/cmd/internal/services/volumebinding"
	"github.com/minictl/minictl/dnsd"
)

// Service is a service as it appears on one network.
type Service struct {
	ID    string
	Stack string
	Names []string     // its own, then its aliases; lower case
	VIPs  []netip.Addr // none with dnsrr
	// Addrs is where the names lead. It is VIPs, unless the service is Single and its replica has lasting addresses of its own.
	Addrs []netip.Addr

	// Deployed is set for a service of minictl deploy, whose names are compose's rather than Swarm's. Only then is the rest set.
	Deployed bool
	// Single is set if the service has one replica. Its connections seem to come from Addrs.
	Single bool
	// Own holds the fixed and kept addresses of the replicas, by their places.
	Own map[string][]netip.Addr

	reverseName string // of Addrs
	prefix      string // of the replicas' names, such as "shop-web-", if there are several
}

func newService(s *object.Service, attachment swarm.NetworkAttachmentConfig, n network) Service {
	out := Service{ID: s.ID, Stack: s.Spec.Labels[api.LabelStack], VIPs: s.Addresses(attachment.Target), Deployed: s.FromCompose()}
	out.Addrs = out.VIPs
	for _, name := range append([]string{s.Spec.Name}, attachment.Aliases...) {
		out.Names = append(out.Names, strings.ToLower(name))
	}

	if out.Deployed {
		out.Single = volumebinding.Single(&s.Spec)
		out.addOwnAddresses(n.kept, s.Options.Addresses[n.name])
		out.addComposeNames(s)
	}
	return out
}

func (s *Service) addOwnAddresses(kept []object.KeptAddress, fixed []netip.Addr) {
	const first = "1"
	s.Own = map[string][]netip.Addr{first: slices.Clone(fixed)}
	for _, k := range kept {
		if k.ServiceID == s.ID && k.Slot > 0 {
			place := strconv.Itoa(k.Slot)
			s.Own[place] = append(s.Own[place], k.Address)
		}
	}

	// A service that once had more replicas may be left with another than the first. The address is then translated to that one.
	if s.Single {
		s.Addrs = firstOfEachFamily(slices.Concat(s.Own[first], s.VIPs))
	}
}

func firstOfEachFamily(addrs []netip.Addr) (first []netip.Addr) {
	for _, isOfFamily := range []func(netip.Addr) bool{netip.Addr.Is4, netip.Addr.Is6} {
		if i := slices.IndexFunc(addrs, isOfFamily); i >= 0 {
			first = append(first, addrs[i])
		}
	}
	return first
}

var hyphens = strings.NewReplacer("_", "-", ".", "-")

// addComposeNames sorts out the names that compose gives to containers. Only the first container's name is among the aliases: the
// others would replace all replicas whenever their number changes.
func (s *Service) addComposeNames(service *object.Service) {
	s.reverseName = s.Names[0]
	first := slices.IndexFunc(s.Names, func(name string) bool { return hyphens.Replace(name) == hyphens.Replace(s.Names[0])+"-1" })
	switch {
	case service.Options.Name != "":
		s.reverseName = service.Options.Name
	case first < 0:
	case s.Single:
		s.reverseName = s.Names[first]
	case service.Spec.Mode.Replicated != nil:
		s.prefix = strings.TrimSuffix(s.Names[first], "1")
		s.Names = slices.Delete(s.Names, first, first+1)
	}

	hostname := strings.ToLower(service.Spec.TaskTemplate.ContainerSpec.Hostname)
	if hostname != "" && len(s.Addrs) > 0 && !s.HasName(hostname) {
		s.Names = append(s.Names, hostname)
	}
}

// HasName reports whether a name, in any case, is one of the service's.
func (s Service) HasName(name string) bool { return slices.Contains(s.Names, strings.ToLower(name)) }

// ReplicaName returns compose's name for one of several replicas, such as shop-web-2, or "".
func (s Service) ReplicaName(place string) string {
	if s.prefix == "" {
		return ""
	}
	return s.prefix + place
}

// LastingAddresses returns all addresses that may be translated to the replica with that container name.
func (s Service) LastingAddresses(container string) []netip.Addr {
	if !s.Single {
		return slices.Concat(s.VIPs, s.Own[object.PlaceOf(container)])
	}
	return slices.Concat(append(slices.Collect(maps.Values(s.Own)), s.VIPs)...)
}

// hosts returns the names that the service has without any replica.
func (s Service) hosts() (hosts []dnsd.Host) {
	if len(s.Addrs) > 0 {
		hosts = append(hosts, dnsd.Host{Names: append([]string{s.reverseName}, s.Names...), Addrs: s.Addrs})
	}
	for place, addrs := range s.Own {
		if len(addrs) > 0 {
			hosts = append(hosts, dnsd.Host{Names: []string{s.ReplicaName(place)}, Addrs: addrs})
		}
	}
	return hosts
}

// HostsOf returns the names of a replica of a deployed service. The service's own names lead to the replica's addresses only with dnsrr.
func (s Service) HostsOf(r cluster.Record) []dnsd.Host {
	own := state.Addrs(r.Addresses())
	isFirstReplicas := func(name string) bool { return strings.EqualFold(name, s.ReplicaName("1")) }
	isServices := func(name string) bool { return len(s.Addrs) > 0 && s.HasName(name) }

	var hosts []dnsd.Host
	if s.Single && slices.Equal(own, s.Addrs) {
		hosts = append(hosts, dnsd.Host{Names: []string{s.reverseName}, Addrs: own}) // the first host of an address has its reverse name
	}
	names := slices.DeleteFunc(slices.Clone(r.Names), func(name string) bool { return isServices(name) || isFirstReplicas(name) })
	hosts = append(hosts, dnsd.Host{Names: names, Addrs: own})
	if r.Service == nil {
		return hosts
	}

	// The record has the aliases of the replica's own release, less those that a silent host has lost to others.
	names = slices.DeleteFunc(slices.Clone(r.Service.Names), isFirstReplicas)
	addrs := s.Addrs
	if len(addrs) == 0 {
		addrs = own
	}
	return append(hosts,
		dnsd.Host{Names: names, Addrs: addrs, OneWay: true},
		dnsd.Host{Names: TaskNames(r.Service.Names), Addrs: own, OneWay: true})
}
