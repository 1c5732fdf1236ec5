package planning

import (
	"cmp"
	"maps"
	"regexp"
	"slices"
	"strings"

	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/pkg/xslices"
	"github.com/minictl/minictl/cmd/internal/services/naming"
	"github.com/minictl/minictl/cmd/internal/services/object"
)

// Users returns the other stacks, and the services outside of stacks, that depend on the stack. Those have a service that
//
//   - is on a network that the stack has created,
//   - has the name of one of the stack's services as an address in its settings, and shares a network with that service, or
//   - joins the container of one of the stack's services, for a namespace or for its volumes.
//
// To be neighbours on somebody else's network is not enough, so the customers of a shared database are not each other's users.
// A network does not count if its hubs keep the two apart.
func (s *State) Users() api.StackUsers {
	if s.Name == "" {
		return nil
	}

	// Jobs and hooks serve nobody.
	servers := xslices.Filter(s.OwnServices(), func(own swarm.Service) bool {
		stored := s.Stored[own.ID]
		return !api.IsJob(own.Spec) && (stored == nil || stored.PreStartOf == "")
	})

	table := naming.NewTable(slices.Collect(maps.Values(s.Stored)))
	used := map[string][]string{} // by user
	for _, other := range s.Services {
		if s.Owns(other.Spec.Labels) {
			continue
		}
		services := s.servicesUsedBy(other.Spec, servers, table)
		isOnOwnNetwork := slices.ContainsFunc(s.networksOpenTo(other.Spec), s.ownsNetwork)
		if len(services) > 0 || isOnOwnNetwork {
			name := userName(other.Spec)
			used[name] = append(used[name], services...)
		}
	}

	var users api.StackUsers
	for _, name := range slices.Sorted(maps.Keys(used)) {
		users = append(users, api.StackUser{Name: name, Uses: xslices.SortedUnique(used[name])})
	}
	return users
}

// userName returns the name that stands for a service among a stack's users, and in --confirm.
func userName(spec swarm.ServiceSpec) string { return cmp.Or(spec.Labels[api.LabelStack], spec.Name) }

// ServicesOfUser returns all services of one of the stack's users.
func (s *State) ServicesOfUser(name string) []swarm.Service {
	return xslices.Filter(s.Services, func(service swarm.Service) bool {
		return !s.Owns(service.Spec.Labels) && userName(service.Spec) == name
	})
}

// OthersReferringTo returns the other stacks, and the services outside of stacks, that refer to a network, a secret or a config.
func (s *State) OthersReferringTo(ref ObjectRef) (names []string) {
	for _, service := range s.Services {
		if !s.Owns(service.Spec.Labels) && slices.Contains(ReferencesOf(s.WithNetworkNames(service.Spec)), ref) {
			names = append(names, userName(service.Spec))
		}
	}
	return xslices.SortedUnique(names)
}

func (s *State) ownsNetwork(attachment swarm.NetworkAttachmentConfig) bool {
	n := s.network(attachment.Target)
	return n != nil && s.Owns(n.Spec.Labels)
}

// servicesUsedBy returns the names of those of the stack's servers that a service of another stack uses.
func (s *State) servicesUsedBy(other swarm.ServiceSpec, servers []swarm.Service, table naming.Table) (names []string) {
	var wanted []string
	if slices.ContainsFunc(servers, func(server swarm.Service) bool { return len(s.commonNetworks(server.Spec, other)) > 0 }) {
		wanted = s.servicesAddressedBy(other, table) // only for neighbours, so that a large cluster slows no deploy
	}
	for _, join := range object.ParseOptions(other.TaskTemplate).Joins {
		wanted = append(wanted, join.Service)
	}

	for _, server := range servers {
		if slices.Contains(wanted, server.Spec.Name) || slices.ContainsFunc(s.commonNetworks(server.Spec, other), s.ownsNetwork) {
			names = append(names, server.Spec.Name)
		}
	}
	return names
}

// networksOpenTo returns the attachments of another stack's service to the networks on which it may reach the stack.
func (s *State) networksOpenTo(other swarm.ServiceSpec) []swarm.NetworkAttachmentConfig {
	return xslices.Filter(other.TaskTemplate.Networks, func(attachment swarm.NetworkAttachmentConfig) bool {
		n := s.network(attachment.Target)
		return n == nil || n.Hubs.Allow(s.Name, other.Labels[api.LabelStack])
	})
}

// commonNetworks returns the attachments by which another stack's service may reach one of the stack's.
func (s *State) commonNetworks(own, other swarm.ServiceSpec) []swarm.NetworkAttachmentConfig {
	return xslices.Filter(s.networksOpenTo(other), func(theirs swarm.NetworkAttachmentConfig) bool {
		isSame := func(ours swarm.NetworkAttachmentConfig) bool { return theirs.Target == ours.Target }
		return slices.ContainsFunc(own.TaskTemplate.Networks, isSame)
	})
}

// servicesAddressedBy returns the names of the services that answer for the addresses in a client's settings.
func (s *State) servicesAddressedBy(client swarm.ServiceSpec, table naming.Table) (names []string) {
	var networks []naming.Network
	for _, attachment := range client.TaskTemplate.Networks {
		if n := s.network(attachment.Target); n != nil {
			networks = append(networks, naming.Network{ID: n.ID, Name: n.Spec.Name, Hubs: n.Hubs})
		}
	}
	for _, address := range addressesIn(client) {
		if meaning := table.Lookup(client.Labels[api.LabelStack], networks, address); meaning.Owner.Exists {
			names = append(names, meaning.Chosen.Service)
		}
	}
	return names
}

// addressPattern finds the hosts in a variable or a command. A bare word does not count, because "web" and "worker" mean many things.
var addressPattern = regexp.MustCompile(strings.Join([]string{
	`://(?:[^\s/]*@)?([\w.-]+)`, // redis://:password@redis/0
	`([\w.-]+):\d`,              // redis:6379
	`(?:host|hostname|server|addr|address)[= ]([\w.-]+)`, // DB_HOST=db, --host db
	`\s-h ([\w.-]+)`, // psql -h db
}, "|"))

// addressesIn returns the hosts that a service's environment or command names, in lower case.
func addressesIn(spec swarm.ServiceSpec) (hosts []string) {
	container := spec.TaskTemplate.ContainerSpec
	settings := strings.ToLower(strings.Join(slices.Concat(container.Env, container.Command, container.Args), " "))
	for _, match := range addressPattern.FindAllStringSubmatch(settings, -1) {
		hosts = append(hosts, cmp.Or(match[1:]...))
	}
	return hosts
}
