package projecthost

import (
	"slices"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/pkg/xslices"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/cmd/internal/services/schedule"
	"github.com/minictl/minictl/cmd/internal/services/volumebinding"
)

// FirstHost chooses the host for a project that is about to be deployed with the given services. It reports false if no host takes tasks.
//
// builder is the ID of the host that builds and pulls the images. Its platform is the only one that they are sure to have. It also wins
// a tie, because it need not fetch them.
func (c Cluster) FirstHost(project string, services []*object.Service, builder string) (object.Node, bool) {
	available := xslices.Filter(c.Nodes, schedule.Available)
	if len(available) == 0 {
		return object.Node{}, false
	}

	var platform swarm.Platform
	isBuilder := func(n object.Node) bool { return n.ID == builder }
	if i := slices.IndexFunc(c.Nodes, isBuilder); i >= 0 {
		platform = c.Nodes[i].Description.Platform
	}

	services = xslices.Filter(services, func(s *object.Service) bool { return ProjectOf(s) == project })
	fitting := c.countFitting(services, available)
	withData := c.countLeftVolumes(services)
	merits := func(n object.Node) []int {
		return []int{withData[n.ID], fitting[n.ID], oneIf(n.Description.Platform == platform), oneIf(!n.DiskFull)}
	}

	best := allGreatest(available, func(a, b object.Node) int { return slices.Compare(merits(a), merits(b)) })
	loads := c.loadsWithout(project)
	best = emptiest(best, loads)
	if i := slices.IndexFunc(best, isBuilder); i >= 0 {
		return best[i], true
	}
	return Roomiest(best, loads), true
}

// countFitting returns how many of some services could have their first replicas side by side on each host, by node ID.
func (c Cluster) countFitting(services []*object.Service, nodes []object.Node) map[string]int {
	tasks := slices.Collect(c.Tasks)
	hosts := schedule.New(nodes, tasks)

	fitting := map[string]int{}
	for _, s := range services {
		// Ask about a task that has already waited for long, to get the lasting answer.
		data := c.Data.Where(s, volumebinding.Example(s, 1), time.Hour)
		for _, n := range nodes {
			t := volumebinding.Example(s, 1)
			t.ID, t.Node = s.Spec.Name, n.ID
			hasData := data.Allow == nil || data.Allow(n)
			if !hasData || !hasLenders(n, s, services, tasks) || hosts.Fits(t, n.ID) != "" {
				continue
			}

			fitting[n.ID]++
			if s.Spec.Mode.ReplicatedJob == nil { // a job gives its room back
				hosts.Take(t)
			}
		}
	}
	return fitting
}

// hasLenders reports whether a host runs the containers of other projects that s joins.
func hasLenders(n object.Node, s *object.Service, project []*object.Service, tasks []*object.Task) bool {
	for _, join := range s.Options.Joins {
		isOwn := slices.ContainsFunc(project, func(other *object.Service) bool { return other.Spec.Name == join.Service })
		runsHere := slices.ContainsFunc(tasks, func(t *object.Task) bool { return t.Name == join.Service && t.Node == n.ID && isLive(t) })
		if !isOwn && !runsHere {
			return false
		}
	}
	return true
}

// countLeftVolumes returns how many volumes earlier services of the same names have left on each host, by node ID. The mounts would
// not tell, because they lack the images' volumes as yet.
func (c Cluster) countLeftVolumes(services []*object.Service) map[string]int {
	left := map[string]int{}
	for _, b := range c.Data.All() {
		if !b.IsDirectory() && slices.ContainsFunc(services, func(s *object.Service) bool { return s.Spec.Name == b.Service }) {
			left[b.Node]++
		}
	}
	return left
}

func oneIf(condition bool) int {
	if condition {
		return 1
	}
	return 0
}
