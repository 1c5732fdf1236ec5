package ownership

import (
	"fmt"
	"maps"
	"slices"

	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/pkg/xslices"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/cmd/internal/services/stack/planning"
	"github.com/minictl/minictl/runtime/image"
)

// Networks returns references to the named networks, for Change.Declared.
func Networks(names []string) (refs []planning.ObjectRef) {
	for _, name := range names {
		refs = append(refs, planning.ObjectRef{Kind: planning.KindNetwork, Name: name})
	}
	return refs
}

// takenObjects describes the networks, secrets and configs that the files define, and that another stack has created.
func (c Cluster) takenObjects(change Change) (takings []Taking) {
	for _, ref := range change.Declared {
		usesAlready := slices.ContainsFunc(c.State.OwnSpecs(), func(own swarm.ServiceSpec) bool {
			return slices.Contains(planning.ReferencesOf(c.State.WithNetworkNames(own)), ref)
		})
		if owner := c.State.OwnerOf(ref); c.isOtherStack(owner) && !usesAlready {
			text := fmt.Sprintf("%s %s belongs to stack %s: to share it, declare it external. Otherwise give it another name",
				ref.Kind, ref.Name, owner)
			takings = append(takings, Taking{Owner: owner, Text: text})
		}
	}
	return takings
}

// AbandonedNetworks returns those of the named networks of the cluster that belong to another stack without services.
func (c Cluster) AbandonedNetworks(names []string) []object.Network {
	return xslices.Filter(c.State.Networks, func(n object.Network) bool {
		owner := n.Spec.Labels[api.LabelStack]
		return n.Global && slices.Contains(names, n.Spec.Name) && c.isOtherStack(owner) && len(c.specsOf(owner)) == 0
	})
}

// takenTags describes the tags that a release would point to its own builds, and that another project builds. To run such an image takes
// nothing. Previews move no tag, and the environments of one project have the same files.
func (c Cluster) takenTags(change Change) (takings []Taking) {
	if change.IsPreview {
		return nil
	}

	var running []string
	for _, own := range c.State.OwnSpecs() {
		running = append(running, own.TaskTemplate.ContainerSpec.Image)
	}
	// With a pull_policy, a stack may have run a tag for long without building it.
	wanted := slices.Concat(tagsOf(change.BuiltImages), without(tagsOf(change.DeclaredBuilds), tagsOf(running)))
	wanted = without(xslices.SortedUnique(wanted), tagsOf(c.Stacks[c.State.Name].BuiltImages))

	for _, name := range slices.Sorted(maps.Keys(c.Stacks)) {
		other := c.Stacks[name]
		if other.Policy.IsPreview() || c.isSameProject(change, name) {
			continue
		}
		for _, tag := range wanted {
			if slices.Contains(tagsOf(other.BuiltImages), tag) {
				text := fmt.Sprintf("the tag %s belongs to stack %s, which builds it: give this build another image name", tag, name)
				takings = append(takings, Taking{Owner: name, Text: text})
			}
		}
	}
	return takings
}

func tagsOf(refs []string) (tags []string) {
	for _, ref := range refs {
		if tag := image.TagOf(ref); tag != "" {
			tags = append(tags, tag)
		}
	}
	return tags
}

func without(all, unwanted []string) []string {
	return xslices.Filter(all, func(value string) bool { return !slices.Contains(unwanted, value) })
}
