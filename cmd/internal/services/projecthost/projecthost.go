// Package projecthost says on which host a compose project runs. It is pure.
//
// A compose file assumes one machine, so a project's services run on one host. That host is not a stored setting. It follows from where
// the project's data and replicas are, so it changes with a failover, a drain or the move of a volume. Only a first deploy and the
// user's --home name it, and data outranks the latter.
//
// It is a preference, which the scheduler applies after all other rules: constraints, volumes, reservations, and the spreading of a
// service's replicas and of a database's members.
package projecthost

import (
	"iter"
	"slices"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/pkg/xslices"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/cmd/internal/services/schedule"
	"github.com/minictl/minictl/cmd/internal/services/volumebinding"
)

// Cluster is what the hosts of projects depend on. Its methods do not modify it.
type Cluster struct {
	Nodes    []object.Node
	Services []*object.Service
	Tasks    iter.Seq[*object.Task]
	Data     *volumebinding.Table
	// Stack returns a stack's record, which is empty if there is none.
	Stack func(name string) api.Stack
	// Starting has the host names of the projects whose first deploy is under way, by project. They may have no tasks yet.
	Starting map[string]string
}

// ProjectOf returns the project that a service runs together with. It returns "" for Swarm's services, and for those that are
// global or have api.LabelSpread.
func ProjectOf(s *object.Service) string {
	isGlobal := s.Spec.Mode.Global != nil || s.Spec.Mode.GlobalJob != nil
	if isGlobal || !s.Rules().InProject || s.Spec.Labels[api.LabelSpread] == "true" {
		return ""
	}
	return s.Spec.Labels[api.LabelStack]
}

// HostOf returns the host that a project's next replica goes to. It reports false if no host takes tasks.
func (c Cluster) HostOf(project string) (object.Node, bool) {
	available := xslices.Filter(c.Nodes, schedule.Available)
	if len(available) == 0 {
		return object.Node{}, false
	}
	return c.Best(project, available), true
}

// Best returns the candidate to which a project has the greatest affinity, and among equals the one with the most room. There must be
// a candidate.
func (c Cluster) Best(project string, candidates []object.Node) object.Node {
	affinities := c.Affinities(project)
	closest := allGreatest(candidates, func(a, b object.Node) int { return affinities[a.ID].Compare(affinities[b.ID]) })
	if len(closest) == 1 {
		return closest[0]
	}
	return Roomiest(closest, c.loadsWithout(project))
}

// Affinity says how much a project belongs on one host. The fields are in the order of their weight.
type Affinity struct {
	isNamed bool // by --home, or by the first deploy
	// The numbers of the project's services that the host has.
	withData int
	pinned   int // by a constraint that names the host
	running  int
	ended    int // stopped services and finished jobs, by their last task
}

// Compare returns a positive number if a is the greater affinity, a negative one if b is, and otherwise 0.
func (a Affinity) Compare(b Affinity) int {
	switch {
	case a.isNamed == b.isNamed:
		return slices.Compare([]int{a.withData, a.pinned, a.running, a.ended}, []int{b.withData, b.pinned, b.running, b.ended})
	case a.isNamed:
		return 1
	}
	return -1
}

// Affinities returns a project's affinity to each host, by node ID.
func (c Cluster) Affinities(project string) map[string]Affinity {
	services := c.servicesOf(project)
	affinities := c.affinitiesByTasks(services)[project]
	if affinities == nil {
		affinities = map[string]Affinity{}
	}

	withData, pinned := map[string]int{}, map[string]int{} // by host name
	dataHosts := c.Data.DataHostsOf(services)
	for _, s := range services {
		for _, host := range dataHosts[s.Spec.Name] {
			withData[host]++
		}
		pinned[volumebinding.PinnedHost(s.Spec)]++
	}

	named := namedHost(c.Stack(project), services, dataHosts)
	for _, n := range c.Nodes {
		affinity := affinities[n.ID]
		affinity.isNamed = n.Name() == named
		affinity.withData, affinity.pinned = withData[n.Name()], pinned[n.Name()]
		affinities[n.ID] = affinity
	}
	return affinities
}

func (c Cluster) servicesOf(project string) []*object.Service {
	return xslices.Filter(c.Services, func(s *object.Service) bool { return ProjectOf(s) == project })
}

// ChosenHost returns the name of the host on which --home keeps a project, or "".
func (c Cluster) ChosenHost(project string) string {
	services := c.servicesOf(project)
	return chosenHost(c.Stack(project), services, c.Data.DataHostsOf(services))
}

// namedHost returns the host that a stack's record names, or "". A first deploy creates the services one by one, so those that exist
// do not tell where the others fit.
func namedHost(stack api.Stack, services []*object.Service, dataHosts map[string][]string) string {
	if len(stack.Releases) > 0 && stack.Current() == nil {
		return stack.FirstHost
	}
	return chosenHost(stack, services, dataHosts)
}

// chosenHost returns a chosen home, unless all data is elsewhere, as after a move or a failover. Data that a constraint keeps elsewhere
// says nothing against the choice.
func chosenHost(stack api.Stack, services []*object.Service, dataHosts map[string][]string) string {
	var hosts []string
	for _, s := range services {
		if placement := s.Spec.TaskTemplate.Placement; placement == nil || len(placement.Constraints) == 0 {
			hosts = append(hosts, dataHosts[s.Spec.Name]...)
		}
	}
	if !stack.HomeIsChosen || len(hosts) > 0 && !slices.Contains(hosts, stack.Home) {
		return ""
	}
	return stack.Home
}

// affinitiesByTasks returns as much of the affinities as the tasks of some services tell, by project and node ID.
func (c Cluster) affinitiesByTasks(services []*object.Service) map[string]map[string]Affinity {
	runsOn := map[string][]string{} // node IDs, by service ID
	last := map[string]*object.Task{}
	for t := range c.Tasks {
		switch {
		case t.Node == "":
		case isLive(t):
			runsOn[t.Service] = append(runsOn[t.Service], t.Node)
		case last[t.Service] == nil || object.Older(last[t.Service], t) < 0:
			last[t.Service] = t
		}
	}

	all := map[string]map[string]Affinity{}
	for _, s := range services {
		project := ProjectOf(s)
		if project == "" {
			continue
		}
		if all[project] == nil {
			all[project] = map[string]Affinity{}
		}

		for _, node := range xslices.SortedUnique(runsOn[s.ID]) {
			affinity := all[project][node]
			affinity.running++
			all[project][node] = affinity
		}
		if t := last[s.ID]; t != nil && len(runsOn[s.ID]) == 0 {
			affinity := all[project][t.Node]
			affinity.ended++
			all[project][t.Node] = affinity
		}
	}
	return all
}

func isLive(t *object.Task) bool { return t.Wanted() && !t.Ended() }

// allGreatest returns the nodes that no other exceeds. There must be a node.
func allGreatest(nodes []object.Node, compare func(a, b object.Node) int) []object.Node {
	greatest := slices.MaxFunc(nodes, compare)
	return xslices.Filter(nodes, func(n object.Node) bool { return compare(n, greatest) == 0 })
}
