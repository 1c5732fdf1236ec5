package orchestrate

import (
	"slices"

	"github.com/minictl/minictl/cmd/internal/pkg/xslices"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/cmd/internal/services/volumebinding"
)

// The members of a replicated database prefer different hosts. A job that prepares a member's volume runs before a deploy has created that
// member, and so chooses its host. Therefore a member is also where its volumes are, and whoever shares one keeps away from the others too.

// otherMembersByNode counts, by node ID, the other members of the databases that s is a member of, or shares a member's volume of.
func (p *placer) otherMembersByNode(s *object.Service) map[string]int {
	services, volumes := p.draft.services, localVolumes(s)
	if len(volumes) > 0 {
		services = slices.Concat(services, p.stacks.yetToCreate(s))
	}

	var members []string
	for _, other := range services {
		sharesVolume := len(volumes) > 0 && slices.ContainsFunc(localVolumes(other), func(name string) bool { return slices.Contains(volumes, name) })
		if other.Spec.Name == s.Spec.Name || sharesVolume {
			members = append(members, volumebinding.OtherMembers(other, services)...)
		}
	}

	counts := map[string]int{}
	for _, member := range services {
		if member.Spec.Name != s.Spec.Name && slices.Contains(members, member.Spec.Name) {
			for _, node := range p.nodesOfMember(member, volumes) {
				counts[node]++
			}
		}
	}
	return counts
}

// nodesOfMember returns the nodes that have a member's tasks, or its volumes other than the shared ones.
func (p *placer) nodesOfMember(member *object.Service, shared []string) []string {
	nodes := nodesOf(member, p.draft.unended[member.Spec.Name])
	volumes := localVolumes(member)
	for _, b := range p.draft.data.All() {
		if slices.Contains(volumes, b.Volume) && !slices.Contains(shared, b.Volume) {
			nodes = append(nodes, b.Node)
		}
	}
	return xslices.SortedUnique(nodes)
}

func localVolumes(s *object.Service) []string {
	return volumebinding.Local(volumebinding.Example(s, 1), object.Node{})
}
