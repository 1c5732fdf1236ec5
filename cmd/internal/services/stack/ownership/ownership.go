// Package ownership says what a change would take from other stacks. It is the one place that decides this, for deploys and for
// services that are written without a release. It reads only its arguments. Package stack defines the terms.
//
//	domain.go   host names and their paths
//	data.go     volumes, paths of hosts, and the credentials of another environment
//	objects.go  networks, secrets, configs and the tags of built images
//	name.go     a stack's own name, and the data that a renamed project would leave behind
//
// A taking is allowed once the user has given the owner's name. What a stack has already is no taking, so it is confirmed only once.
// What two services can never share, such as a port or the very same route, is refused by planning.Conflicts.
package ownership

import (
	"slices"
	"sync"

	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/pkg/xslices"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/cmd/internal/services/stack/planning"
)

// Cluster is what exists before a change.
type Cluster struct {
	// State has the name of the stack that changes. All services outside of stacks count as one, with an empty name.
	State    *planning.State
	Stacks   map[string]Stack // those with a record, by name
	Hosts    []object.Node    // with their volumes
	Bindings []*object.Binding
}

// Stack is what the cluster has recorded of a stack, which may have been removed.
type Stack struct {
	api.StackSite
	Policy       api.StackPolicy
	Routes       []string // the names of those in its last release
	BuiltImages  []string // of its current release
	HasVariables bool
}

// Change is what a user wants a stack to have. Only a deploy knows more than Services and Declared.
type Change struct {
	Services []swarm.ServiceSpec
	// Declared are the objects that the files define, as opposed to external ones.
	Declared []planning.ObjectRef

	Site      api.StackSite
	IsPreview bool
	// BuiltImages are those of the release. DeclaredBuilds also has images that are yet to be built, or need no build.
	BuiltImages, DeclaredBuilds []string
	// LocalVariables, MovedStacks and IsNamedAfterFolder are as in api.StackDeploy.
	LocalVariables     map[string][]string
	MovedStacks        []string
	IsNamedAfterFolder bool
}

// ChangeOf returns what a deploy or a rollback wants.
func ChangeOf(d *planning.Deployment) Change {
	return Change{
		Services:           planning.SpecsOf(d.Target.ToApply),
		Declared:           Networks(d.Req.DeclaredNetworks),
		Site:               d.Target.Release.StackSite,
		IsPreview:          d.Lifetime > 0,
		BuiltImages:        d.Target.Release.BuiltImages(),
		DeclaredBuilds:     d.Req.DeclaredBuilds,
		LocalVariables:     d.Req.LocalVariables,
		MovedStacks:        d.Req.MovedStacks,
		IsNamedAfterFolder: d.Req.IsNamedAfterFolder,
	}
}

// Taking is the use of something that is another's.
type Taking struct {
	// Owner is the stack whose name allows it.
	Owner string
	// Text names the thing and its owner, and says how to do without. It holds no value of a variable.
	Text string
}

// Takings returns all that a change would begin to take from others.
func (c Cluster) Takings(change Change) []Taking {
	takings := slices.Concat(c.takenObjects(change), c.takenTags(change))
	domains := sync.OnceValue(c.domains) // parses all routes of the cluster, which a change without routes does not need
	for _, wanted := range change.Services {
		takings = slices.Concat(takings,
			c.takenDomains(domains, change, wanted), c.takenData(wanted), c.takenValues(wanted, change.LocalVariables[wanted.Name]))
	}
	return takings
}

// specs returns those of all services.
func (c Cluster) specs() (specs []swarm.ServiceSpec) {
	for _, service := range c.State.Services {
		specs = append(specs, service.Spec)
	}
	return specs
}

// specsOf returns those of one stack's services.
func (c Cluster) specsOf(stack string) []swarm.ServiceSpec {
	return xslices.Filter(c.specs(), func(spec swarm.ServiceSpec) bool { return stackOf(spec) == stack })
}

// specsOfOtherStacks returns those of the services that are in a stack, but not in the one that changes.
func (c Cluster) specsOfOtherStacks() []swarm.ServiceSpec {
	return xslices.Filter(c.specs(), func(spec swarm.ServiceSpec) bool { return c.isOtherStack(stackOf(spec)) })
}

func (c Cluster) isOtherStack(name string) bool { return name != "" && name != c.State.Name }

func stackOf(spec swarm.ServiceSpec) string { return spec.Labels[api.LabelStack] }

// isSameProject reports whether another stack was deployed from the same folder as the one that changes, or from the same place in
// another checkout of its repository. Production, staging and previews are such stacks.
func (c Cluster) isSameProject(change Change, other string) bool {
	ours, theirs := change.Site, c.Stacks[other].StackSite
	if ours.Source == "" {
		ours = c.Stacks[c.State.Name].StackSite
	}
	if isSame, isKnown := ours.Repository.SharesHistory(theirs.Repository); isKnown {
		return isSame && ours.Repository.Folder == theirs.Repository.Folder
	}
	return ours.Source != "" && ours.Source == theirs.Source
}
