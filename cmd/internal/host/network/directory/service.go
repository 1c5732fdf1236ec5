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
	"github.com/minictl/minictl/cmd/internal/pkg/xslices"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/cmd/internal/services/volumebinding"
	"github.com/minictl/minictl/dnsd"
)

// A replica can have addresses that outlast its containers. A fixed address is one that the user has chosen. A kept
// address is one that the cluster has chosen, and reserves for the replica. dnsrr is Swarm's endpoint mode without a
// virtual IP, in which a service's name resolves to its replicas.

// Service is a service as it appears on one network.
type Service struct {
	ID    string
	Stack string
	Names []string     // its own, then its aliases; lower case
	VIPs  []netip.Addr // none with dnsrr
	// Addrs are the addresses that Names resolve to: VIPs, unless the service is Single and its replica has fixed or
	// kept addresses.
	Addrs []netip.Addr

	// Deployed marks a service of minictl deploy, which follows compose's naming rather than Swarm's. The fields below
	// are set only for such a service.
	Deployed bool
	// Single is set if the service has at most one replica. Its outgoing connections seem to come from Addrs.
	Single bool
	// Own holds the fixed and kept addresses of the replicas, by place: the slot number, such as "1".
	Own map[string][]netip.Addr

	reverseName string   // answers PTR queries for Addrs
	prefixes    []string // of the replicas' names, such as "shop-web-" and "shop_web_", if there are several
}

func newService(s *object.Service, attachment swarm.NetworkAttachmentConfig, n network) Service {
	out := Service{ID: s.ID, Stack: s.Spec.Labels[api.LabelStack], VIPs: s.Addresses(attachment.Target), Deployed: s.Rules().OwnNames}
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

// addOwnAddresses fills in Own and, for a Single service, Addrs. The fixed addresses belong to slot 1.
func (s *Service) addOwnAddresses(kept []object.KeptAddress, fixed []netip.Addr) {
	const first = "1"
	s.Own = map[string][]netip.Addr{first: slices.Clone(fixed)}
	for _, k := range kept {
		if k.ServiceID == s.ID && k.Slot > 0 {
			place := strconv.Itoa(k.Slot)
			s.Own[place] = append(s.Own[place], k.Address)
		}
	}

	// After scaling down, the remaining replica may not be in slot 1. Slot 1's address is then translated to that
	// replica.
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

// addComposeNames derives reverseName and prefixes from compose's container names, and adds the hostname to Names. The
// aliases contain only the first container's name, such as shop-web-1: listing every container would replace all
// replicas whenever the service is scaled. The names of compose 1, such as shop_web_1, live on in many settings, so they resolve too.
func (s *Service) addComposeNames(service *object.Service) {
	s.reverseName = s.Names[0]
	labels := service.Spec.TaskTemplate.ContainerSpec.Labels
	compose1Prefix := strings.ToLower(labels[api.LabelComposeProject] + "_" + labels[api.LabelComposeService] + "_")
	first := slices.IndexFunc(s.Names, func(name string) bool { return hyphens.Replace(name) == hyphens.Replace(s.Names[0])+"-1" })
	switch {
	case service.Options.Name != "": // the service has chosen its container's name
		s.reverseName = service.Options.Name
	case first < 0: // no alias is a container name of compose
	case s.Single:
		s.reverseName = s.Names[first]
		s.Names = xslices.AppendUnique(s.Names, []string{compose1Prefix + "1"})
	case service.Spec.Mode.Replicated != nil:
		// With several replicas, shop-web-1 names only the first, and not the whole service.
		s.prefixes = []string{strings.TrimSuffix(s.Names[first], "1"), compose1Prefix}
		s.Names = slices.Delete(s.Names, first, first+1)
	}

	hostname := strings.ToLower(service.Spec.TaskTemplate.ContainerSpec.Hostname)
	if hostname != "" && len(s.Addrs) > 0 && !s.HasName(hostname) {
		s.Names = append(s.Names, hostname)
	}
}

// HasName reports whether a name, in any case, is one of the service's.
func (s Service) HasName(name string) bool { return slices.Contains(s.Names, strings.ToLower(name)) }

// ReplicaNames returns compose's names for one of several replicas, such as shop-web-2. A single replica has none of its own.
func (s Service) ReplicaNames(place string) (names []string) {
	for _, prefix := range s.prefixes {
		names = append(names, prefix+place)
	}
	return names
}

// LastingAddresses returns all addresses that may be translated to the replica with that container name: the
// virtual IPs, and its slot's fixed and kept addresses. A Single service's replica stands in for all slots.
func (s Service) LastingAddresses(container string) []netip.Addr {
	if !s.Single {
		return slices.Concat(s.VIPs, s.Own[object.PlaceOf(container)])
	}
	return slices.Concat(append(slices.Collect(maps.Values(s.Own)), s.VIPs)...)
}

// hosts returns the DNS entries that the service has even while no replica runs.
func (s Service) hosts() (hosts []dnsd.Host) {
	if len(s.Addrs) > 0 {
		hosts = append(hosts, dnsd.Host{Names: append([]string{s.reverseName}, s.Names...), Addrs: s.Addrs})
	}
	// ReplicaNames may be empty. dnsd ignores such an entry.
	for place, addrs := range s.Own {
		if len(addrs) > 0 {
			hosts = append(hosts, dnsd.Host{Names: s.ReplicaNames(place), Addrs: addrs})
		}
	}
	return hosts
}

// HostsOf returns the DNS entries for a replica of a deployed service. The service's names resolve to s.Addrs or, if
// there are none (dnsrr), to the replica's addresses.
func (s Service) HostsOf(r cluster.Record) []dnsd.Host {
	own := state.Addrs(r.Addresses())
	// All replicas have the alias shop-web-1, so it is left out here. The caller adds each one's ReplicaNames.
	isFirstReplicaName := func(name string) bool { return slices.Contains(s.ReplicaNames("1"), strings.ToLower(name)) }
	isServiceName := func(name string) bool { return len(s.Addrs) > 0 && s.HasName(name) }

	var hosts []dnsd.Host
	if s.Single && slices.Equal(own, s.Addrs) {
		// The service's names resolve to this replica's fixed or kept addresses. An address's first entry answers PTR
		// queries, so reverseName must precede the container's names.
		hosts = append(hosts, dnsd.Host{Names: []string{s.reverseName}, Addrs: own})
	}
	names := slices.DeleteFunc(slices.Clone(r.Names), func(name string) bool { return isServiceName(name) || isFirstReplicaName(name) })
	hosts = append(hosts, dnsd.Host{Names: names, Addrs: own})
	if r.Service == nil { // the replica is not ready
		return hosts
	}

	// The record has the aliases that the replica was deployed with, which may differ from s.Names.
	names = slices.DeleteFunc(slices.Clone(r.Service.Names), isFirstReplicaName)
	addrs := s.Addrs
	if len(addrs) == 0 {
		addrs = own
	}
	// OneWay entries get no PTR records. TaskNames returns tasks.NAME, which lists a service's replicas.
	return append(hosts,
		dnsd.Host{Names: names, Addrs: addrs, OneWay: true},
		dnsd.Host{Names: TaskNames(r.Service.Names), Addrs: own, OneWay: true})
}
