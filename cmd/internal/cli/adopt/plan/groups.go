package plan

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/minictl/minictl/cmd/internal/cli/adopt/docker"
)

// Group is a set of projects that move together.
type Group struct {
	Projects []string
	// Shared says what ties them together, as in "network proxy".
	Shared []string
}

// Groups returns the groups of the named projects among those that run. Without names it returns all groups.
func Groups(inv *docker.Inventory, running, names []string) (groups []Group, err error) {
	for _, name := range names {
		switch {
		case slices.Contains(running, name):
		case len(inv.Of(name)) > 0 && name != "":
			return nil, fmt.Errorf("no container of %s runs in Docker, so adopt cannot tell what should. First run:\n    %s",
				name, startCommand(Newest(inv.Of(name))))
		default:
			return nil, fmt.Errorf("there is no compose project %q in Docker, which has: %s", name, cmp.Or(strings.Join(inv.Projects(), ", "), "none"))
		}
	}
	if len(names) == 0 {
		names = running
	}

	for _, name := range names {
		if !slices.ContainsFunc(groups, func(g Group) bool { return slices.Contains(g.Projects, name) }) {
			groups = append(groups, groupOf(inv, running, name))
		}
	}
	return groups, nil
}

func groupOf(inv *docker.Inventory, running []string, project string) Group {
	g := Group{Projects: []string{project}}
	for i := 0; i < len(g.Projects); i++ {
		for _, other := range running {
			shared := sharedBy(inv.Of(g.Projects[i]), inv.Of(other))
			if other == g.Projects[i] || len(shared) == 0 {
				continue
			}
			g.Shared = append(g.Shared, shared...)
			if !slices.Contains(g.Projects, other) {
				g.Projects = append(g.Projects, other)
			}
		}
	}
	slices.Sort(g.Projects)
	g.Shared = sortedUnique(g.Shared)
	return g
}

// The beginnings of the names that resourcesOf returns.
const (
	networkPrefix = "network "
	volumePrefix  = "volume "
)

// sharedBy returns the resources that two sets of containers both use.
func sharedBy(a, b []docker.Container) []string {
	theirs := resourcesOf(b)
	return slices.DeleteFunc(resourcesOf(a), func(resource string) bool { return !slices.Contains(theirs, resource) })
}

// resourcesOf returns the networks and volumes of some containers, and the containers whose network namespace they are in.
func resourcesOf(containers []docker.Container) (resources []string) {
	for _, c := range containers {
		for _, name := range c.Networks() {
			resources = append(resources, networkPrefix+name)
		}
		for _, m := range c.Volumes() {
			resources = append(resources, volumePrefix+m.Name)
		}

		owner := c.ID
		if mode := c.Details.HostConfig.NetworkMode; mode.IsContainer() {
			owner = mode.ConnectedContainer()
		}
		resources = append(resources, fmt.Sprintf("the network of container %.12s", owner))
	}
	return sortedUnique(resources)
}

// String returns the names of the projects.
func (g Group) String() string { return strings.Join(g.Projects, ", ") }

func sortedUnique(list []string) []string { return slices.Compact(slices.Sorted(slices.Values(list))) }
