package ownership

import (
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/moby/moby/api/types/mount"
	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/pkg/xslices"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/cmd/internal/services/stack/planning"
	"github.com/minictl/minictl/cmd/internal/services/stack/storage"
	"github.com/minictl/minictl/cmd/internal/services/volumebinding"
	"github.com/minictl/minictl/runtime/container"
)

// takenData describes the volumes and paths of others that a service would begin to use.
func (c Cluster) takenData(wanted swarm.ServiceSpec) (takings []Taking) {
	for _, m := range wanted.TaskTemplate.ContainerSpec.Mounts {
		if isNamedAfterService := strings.Contains(m.Source, ".Service."); isNamedAfterService { // in a template
			continue
		}
		if shared := c.sharedWrites(wanted, m); len(shared) > 0 {
			takings = append(takings, shared...)
			continue
		}
		for _, owner := range c.ownersOfDeclaredVolume(m) {
			text := fmt.Sprintf("volume %s of %s belongs to stack %s: to use its data, declare it external. "+
				"For an empty volume, give it another name", m.Source, wanted.Name, owner)
			takings = append(takings, Taking{Owner: owner, Text: text})
		}
	}
	return takings
}

// sharedWrites describes the others that write to a volume or path to which a service would begin to write. Here external is no consent,
// because staging has production's files. Two services outside of stacks may share what they like, as in a Swarm.
func (c Cluster) sharedWrites(wanted swarm.ServiceSpec, m mount.Mount) (takings []Taking) {
	data := storage.Place{Mount: m}
	writesAlready := slices.ContainsFunc(c.State.OwnSpecs(), func(own swarm.ServiceSpec) bool { return writesToAllOf(own, data) })
	if !writesData(m) || writesAlready {
		return nil
	}

	var stacks []string
	for _, other := range c.specs() {
		isElsewhere := data.IsHostLocal() && areOnDifferentHosts(wanted, other)
		if c.State.Owns(other.Labels) || other.Name == wanted.Name || isElsewhere || !writesToPartOf(other, data) {
			continue
		}
		if stack := stackOf(other); stack != "" {
			stacks = append(stacks, stack)
			continue
		}
		text := fmt.Sprintf("%s would write to %s, as service %s does: for separate data, use another name or path. "+
			"If the stack replaces that service, first remove it", wanted.Name, data, other.Name)
		takings = append(takings, Taking{Owner: c.State.Name, Text: text})
	}

	for _, stack := range xslices.SortedUnique(stacks) {
		text := fmt.Sprintf("%s would write to %s, as stack %s does: for separate data, take its name or path from a variable",
			wanted.Name, data, stack)
		if len(c.volumesNamedAfter(stack)) == 0 { // those would stay behind
			text += ". If the project was renamed, first remove its old stack"
		}
		takings = append(takings, Taking{Owner: stack, Text: text})
	}
	return takings
}

// ownersOfDeclaredVolume returns the other stacks that have a volume which the changing stack newly declares as its own. Its
// compose down -v would delete that volume.
func (c Cluster) ownersOfDeclaredVolume(m mount.Mount) (owners []string) {
	if !declaresVolume(c.State.Name, m) || mountsVolume(c.State.OwnSpecs(), m.Source) {
		return nil
	}
	for _, other := range c.specsOfOtherStacks() {
		declaresIt := func(theirs mount.Mount) bool {
			return theirs.Source == m.Source && declaresVolume(stackOf(other), theirs)
		}
		if slices.ContainsFunc(other.TaskTemplate.ContainerSpec.Mounts, declaresIt) {
			owners = append(owners, stackOf(other))
		}
	}

	for _, binding := range c.Bindings {
		if binding.Volume != m.Source {
			continue
		}
		stack := c.stackOfService(binding.Service)
		if stack == c.State.Name {
			return nil // the stack had the volume before its removal
		}
		if stack != "" && slices.Contains(c.volumesNamedAfter(stack), binding) {
			owners = append(owners, stack)
		}
	}
	return xslices.SortedUnique(owners)
}

func declaresVolume(stack string, m mount.Mount) bool {
	isNamedVolume := m.Type == mount.TypeVolume && m.Source != ""
	return isNamedVolume && stack != "" && m.VolumeOptions != nil && m.VolumeOptions.Labels[api.LabelStack] == stack
}

func mountsVolume(specs []swarm.ServiceSpec, name string) bool {
	return slices.ContainsFunc(specs, func(spec swarm.ServiceSpec) bool {
		return slices.ContainsFunc(spec.TaskTemplate.ContainerSpec.Mounts, func(m mount.Mount) bool { return m.Source == name })
	})
}

// volumesNamedAfter returns the bindings of a stack's services to the existing volumes that have the stack's name in theirs.
func (c Cluster) volumesNamedAfter(stack string) []*object.Binding {
	return xslices.Filter(c.Bindings, func(b *object.Binding) bool {
		isNamedAfterStack := !b.IsDirectory() && strings.Contains(b.Volume, stack)
		return isNamedAfterStack && c.stackOfService(b.Service) == stack && slices.Contains(c.hostsWithVolume(b.Volume), b.Node)
	})
}

// hostsWithVolume returns the IDs of the hosts that have a volume, and not only what a move has left of it.
func (c Cluster) hostsWithVolume(name string) (ids []string) {
	for _, host := range c.Hosts {
		if instance, exists := host.Volume(name); exists && instance.MovedTo == "" {
			ids = append(ids, host.ID)
		}
	}
	return ids
}

// stackOfService returns the stack of a service, or "". Of a service that was removed, only the beginning of its name tells.
func (c Cluster) stackOfService(name string) (stack string) {
	if service := c.State.Service(name); service != nil {
		return stackOf(service.Spec)
	}
	if strings.HasPrefix(name, c.State.Name+"_") {
		stack = c.State.Name
	}
	for recorded := range c.Stacks {
		if strings.HasPrefix(name, recorded+"_") && len(recorded) > len(stack) {
			stack = recorded
		}
	}
	return stack
}

func writesToAllOf(spec swarm.ServiceSpec, data storage.Place) bool {
	return slices.ContainsFunc(spec.TaskTemplate.ContainerSpec.Mounts, func(m mount.Mount) bool {
		_, isWithin := storage.CutDir(data.Location(), storage.Place{Mount: m}.Location())
		return writesData(m) && isWithin
	})
}

func writesToPartOf(spec swarm.ServiceSpec, data storage.Place) bool {
	writesThere := func(m mount.Mount) bool { return writesData(m) && data.OverlapsMount(m) }
	return slices.ContainsFunc(spec.TaskTemplate.ContainerSpec.Mounts, writesThere)
}

func writesData(m mount.Mount) bool {
	return !m.ReadOnly && storage.Place{Mount: m}.IsPersistent() && !container.IsSystemPath(m.Source)
}

func areOnDifferentHosts(a, b swarm.ServiceSpec) bool {
	first, second := volumebinding.PinnedHost(a), volumebinding.PinnedHost(b)
	return first != "" && second != "" && first != second
}

// namesBackend matches the variables that say where an application keeps its data.
var namesBackend = regexp.MustCompile(`(?i)BUCKET|(DATABASE|DB|REDIS|MONGO|MONGODB|AMQP|BROKER|POSTGRES|MYSQL)_(URL|URI|HOST)$`)

// takenValues describes the credentials and back ends that a service takes from a local env_file, and that its namesake in another
// stack has too. That happens with env_file: .env, which --env-file does not replace.
func (c Cluster) takenValues(wanted swarm.ServiceSpec, localNames []string) (takings []Taking) {
	values := planning.EnvironmentOf(wanted)
	var present map[string]string
	if running := c.State.Service(wanted.Name); running != nil {
		present = planning.EnvironmentOf(running.Spec)
	}

	for _, other := range c.specsOfOtherStacks() {
		if composeNameOf(other) != composeNameOf(wanted) || api.IsTemporary(other.Labels) {
			continue
		}

		theirs := planning.EnvironmentOf(other)
		var shared []string
		for _, name := range localNames {
			value := values[name]
			isForeign := api.LooksSecret(name, value) || (namesBackend.MatchString(name) && strings.Contains(value, "."))
			if isForeign && value != "" && value == theirs[name] && value != present[name] {
				shared = append(shared, name)
			}
		}
		if len(shared) > 0 {
			stack := stackOf(other)
			text := fmt.Sprintf("%s gets the same %s as stack %s, from an env_file on this machine: store its own with minictl env set -p %s",
				wanted.Name, strings.Join(shared, ", "), stack, c.State.Name)
			takings = append(takings, Taking{Owner: stack, Text: text})
		}
	}
	return takings
}

// composeNameOf returns a service's name without its stack's.
func composeNameOf(spec swarm.ServiceSpec) string {
	return strings.TrimPrefix(spec.Name, stackOf(spec)+"_")
}
