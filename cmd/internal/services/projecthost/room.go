package projecthost

import (
	"cmp"
	"slices"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/pkg/xslices"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/cmd/internal/services/schedule"
)

// Allowance is the memory that each project is taken to need beyond what its host reports. A project that has just started uses next
// to none. A project with a memory limit is taken to need that instead, including what it uses and reserves.
const Allowance = 256 << 20

// Load says how full a host is.
type Load struct {
	// Memory is the host's, in bytes. Room is that less the memory in use, the reservations, the allowances and the unused
	// parts of the projects' limits. It may be negative.
	Memory, Room int64
	// Projects counts those that have more of their services here than on any other host.
	Projects int
	Replicas int
}

// HasMoreRoom reports whether l has more room than other for certain.
func (l Load) HasMoreRoom(other Load) bool { return l.Room-other.Room > l.Margin() }

// Margin is the lead in room that counts as none. The reports of both hosts may be off by object.MemoryStep.
func (l Load) Margin() int64 { return 2 * object.MemoryStep(l.Memory) }

// Loads returns the load of each host, by node ID.
func (c Cluster) Loads() map[string]Load { return c.LoadsWith(c.MainHosts()) }

// Budget returns a project's memory limit, or 0.
func (c Cluster) Budget(project string) int64 { return c.Stack(project).Policy.Limits.Memory }

// loadsWithout does not count the project for which a host is being chosen.
func (c Cluster) loadsWithout(excluded string) map[string]Load {
	mainHosts := c.MainHosts()
	delete(mainHosts, excluded)
	return c.LoadsWith(mainHosts)
}

// LoadsWith is Loads for other main hosts. A project's limit counts only on its main host: a further replica elsewhere will not fill it.
func (c Cluster) LoadsWith(mainHosts map[string]string) map[string]Load {
	stackMemory := map[string]map[string]int64{}
	for _, n := range c.Nodes {
		stackMemory[n.ID] = n.StackMemory
	}

	// By node ID. promised is the memory that is not in use yet.
	projects, replicas, promised := map[string]int{}, map[string]int{}, map[string]int64{}
	budgetHosts := map[string]string{} // by project
	for project, node := range mainHosts {
		projects[node]++
		if budget := c.Budget(project); budget > 0 {
			promised[node] += budget - min(max(stackMemory[node][project], 0), budget)
			budgetHosts[project] = node
		} else {
			promised[node] += Allowance
		}
	}

	stackOf := map[string]string{} // by service ID
	for _, s := range c.Services {
		stackOf[s.ID] = s.Spec.Labels[api.LabelStack]
	}
	for t := range c.Tasks {
		if !isLive(t) {
			continue
		}
		replicas[t.Node]++
		if budgetHosts[stackOf[t.Service]] != t.Node {
			promised[t.Node] += schedule.ReservedMemory(t)
		}
	}

	// A host that has not reported its use counts as full as the fullest, not as empty.
	var fullest float64
	for _, n := range c.Nodes {
		if memory := n.Description.Resources.MemoryBytes; memory > 0 {
			fullest = max(fullest, float64(n.MemoryInUse)/float64(memory))
		}
	}

	loads := map[string]Load{}
	for _, n := range c.Nodes {
		memory := n.Description.Resources.MemoryBytes
		inUse := cmp.Or(n.MemoryInUse, int64(fullest*float64(memory)))
		room := memory - inUse - promised[n.ID]
		loads[n.ID] = Load{Memory: memory, Room: room, Projects: projects[n.ID], Replicas: replicas[n.ID]}
	}
	return loads
}

// MainHosts returns the ID of the host that has most of each project's services, among the hosts that take tasks.
func (c Cluster) MainHosts() map[string]string {
	hosts := map[string]string{}
	available := xslices.Filter(c.Nodes, schedule.Available)
	if len(available) == 0 {
		return hosts
	}

	for project, affinities := range c.affinitiesByTasks(c.Services) {
		main := slices.MaxFunc(available, func(a, b object.Node) int {
			return cmp.Or(affinities[a.ID].Compare(affinities[b.ID]), cmp.Compare(b.ID, a.ID))
		})
		if affinities[main.ID] != (Affinity{}) {
			hosts[project] = main.ID
		}
	}
	for project, name := range c.Starting {
		if i := slices.IndexFunc(available, func(n object.Node) bool { return n.Name() == name }); i >= 0 {
			hosts[project] = available[i].ID
		}
	}
	return hosts
}

// Roomiest returns the candidate with the most room, and among equals the one with the fewest replicas. There must be a candidate.
func Roomiest(candidates []object.Node, loads map[string]Load) object.Node {
	return slices.MinFunc(emptiest(candidates, loads), func(a, b object.Node) int {
		return cmp.Or(cmp.Compare(loads[a.ID].Replicas, loads[b.ID].Replicas), cmp.Compare(a.Name(), b.Name()), cmp.Compare(a.ID, b.ID))
	})
}

// emptiest returns the candidates with about the most room, and of those the ones with the fewest projects. So small projects are shared
// out evenly, and the loss of a host hurts few of them.
func emptiest(candidates []object.Node, loads map[string]Load) []object.Node {
	most := loads[slices.MaxFunc(candidates, func(a, b object.Node) int {
		return cmp.Or(cmp.Compare(loads[a.ID].Room, loads[b.ID].Room), cmp.Compare(loads[a.ID].Memory, loads[b.ID].Memory))
	}).ID]
	roomy := xslices.Filter(candidates, func(n object.Node) bool { return !most.HasMoreRoom(loads[n.ID]) })
	return allGreatest(roomy, func(a, b object.Node) int { return cmp.Compare(loads[b.ID].Projects, loads[a.ID].Projects) })
}
