package orchestrate

import (
	"maps"
	"slices"
	"strconv"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/pkg/xslices"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/cmd/internal/services/projecthost"
	"github.com/minictl/minictl/cmd/internal/services/schedule"
	"github.com/minictl/minictl/cmd/internal/services/volumebinding"
)

// The services of a compose project run on one host, as far as all other rules allow. Package projecthost says which host that is.

// projects returns the draft as package projecthost reads it.
func (p *placer) projects() projecthost.Cluster {
	d := p.draft
	return projecthost.Cluster{Nodes: d.nodeList, Services: d.services, Tasks: maps.Values(d.tasks), Data: d.data, Stack: p.stacks.stackNamed}
}

// withProject returns the choice among equally good hosts that keeps a service with its project, or nil if it has none.
func (p *placer) withProject(s *object.Service) func([]object.Node) object.Node {
	project := projecthost.ProjectOf(s)
	if project == "" {
		return nil
	}
	return func(equals []object.Node) object.Node { return p.projects().Best(project, equals) }
}

// bringsCloser reports whether a replica's move between two hosts would bring its project together. isFirstThere is set if the service
// has no replica on the new host. Between hosts that have as much of the project, only such a move changes the balance.
func (p *placer) bringsCloser(project, from, to string, isFirstThere bool) bool {
	affinities := p.projects().Affinities(project)
	gain := affinities[to].Compare(affinities[from])
	return gain > 0 || gain == 0 && isFirstThere
}

// isLastBesideProject reports whether a task is its service's only one on the project's host, and other services of the project run there.
func (p *placer) isLastBesideProject(s *object.Service, t *object.Task) bool {
	project := projecthost.ProjectOf(s)
	if project == "" {
		return false
	}

	host, _ := p.projects().HostOf(project)
	same, _ := p.draft.hosts.Count(t.Node, s.ID)
	return host.ID == t.Node && same == 1 && slices.ContainsFunc(p.draft.services, func(other *object.Service) bool {
		count, _ := p.draft.hosts.Count(t.Node, other.ID)
		return other != s && count > 0 && projecthost.ProjectOf(other) == project
	})
}

// Layout says where a project's services run, by the names of hosts and services.
type Layout struct {
	Host     string
	Together []string // the services with a replica on Host
	Apart    []ServiceApart
	Waiting  []WaitingService
	// Changes is set if some replica goes to a host on which its service had none.
	Changes bool
	// Moves is set if a service comes to Host that has run only on other hosts.
	Moves bool
	// Reserved has the memory and the CPUs that the replicas reserve on each host.
	Reserved map[string]swarm.Resources
}

// WaitingService is a service with a replica that no host would take.
type WaitingService struct {
	Service string
	Why     string
}

// ServiceApart is a service without a replica on its project's host, other than a member of a replicated database.
type ServiceApart struct {
	Service string
	Hosts   []string
	Why     string // completes "because"
}

// ForecastLayout says where a project would run once the leader has acted on state, which has the services as a deploy would write them.
// It needs neither State.Since nor State.NewID. Jobs, and replicas on hosts that are down, are left out.
func ForecastLayout(state State, project string) Layout {
	ids := 0
	state.NewID = func() string {
		ids++
		return "forecast-" + strconv.Itoa(ids)
	}
	state.Since = func(string) time.Duration { return 0 }
	givenData := newDraft(state).data
	p := newPlan(state)
	p.settle()

	host, _ := p.placer.projects().HostOf(project)
	layout := Layout{Host: host.Name(), Reserved: map[string]swarm.Resources{}}
	tasks := afterHandover(p.draft.sorted())
	for _, s := range p.draft.services {
		if s.Spec.Labels[api.LabelStack] != project || isJob(s) {
			continue
		}
		if why := whyWaits(s, state.Nodes, tasks); why != "" {
			layout.Waiting = append(layout.Waiting, WaitingService{Service: s.Spec.Name, Why: why})
		}

		p.addReservations(layout.Reserved, s, tasks)

		nodes := xslices.Filter(nodesOf(s, tasks), func(id string) bool { return p.draft.nodes[id].Status.State != swarm.NodeStateDown })
		if projecthost.ProjectOf(s) != project || len(nodes) == 0 {
			continue
		}

		formerNodes := nodesOf(s, state.Tasks)
		apart := ServiceApart{Service: s.Spec.Name}
		for _, node := range nodes {
			layout.Changes = layout.Changes || !slices.Contains(formerNodes, node)
			apart.Hosts = append(apart.Hosts, p.draft.nodes[node].Name())
		}
		if slices.Contains(nodes, host.ID) {
			layout.Moves = layout.Moves || len(formerNodes) > 0 && !slices.Contains(formerNodes, host.ID)
			layout.Together = append(layout.Together, s.Spec.Name)
			continue
		}
		if len(volumebinding.OtherMembers(s, p.draft.services)) > 0 {
			continue
		}
		slices.Sort(apart.Hosts)
		apart.Why = p.placer.whyApart(s, host, givenData)
		layout.Apart = append(layout.Apart, apart)
	}
	return layout
}

// addReservations adds what a service's tasks reserve to the sums of their hosts, by host name.
func (p *plan) addReservations(sums map[string]swarm.Resources, s *object.Service, tasks []*object.Task) {
	resources := s.Spec.TaskTemplate.Resources
	if resources == nil || resources.Reservations == nil {
		return
	}
	for _, t := range tasks {
		if t.Service != s.ID || t.Node == "" {
			continue
		}
		host := p.draft.nodes[t.Node].Name()
		sum := sums[host]
		sum.MemoryBytes += resources.Reservations.MemoryBytes
		sum.NanoCPUs += resources.Reservations.NanoCPUs
		sums[host] = sum
	}
}

// afterHandover returns the tasks that are meant to run, and that no other is about to replace.
func afterHandover(tasks []*object.Task) []*object.Task {
	tasks = xslices.Filter(tasks, live)
	isReplaced := map[string]bool{}
	for _, t := range tasks {
		if t.Node != "" {
			isReplaced[t.Replaces] = true
		}
	}
	return xslices.Filter(tasks, func(t *object.Task) bool { return !isReplaced[t.ID] })
}

// nodesOf returns the nodes of those of a service's tasks that are meant to run.
func nodesOf(s *object.Service, tasks []*object.Task) (nodes []string) {
	for _, t := range tasks {
		if t.Service == s.ID && t.Node != "" && live(t) {
			nodes = append(nodes, t.Node)
		}
	}
	return xslices.SortedUnique(nodes)
}

// whyWaits says why no host takes a task of a service, or returns "". tasks are those after the handover, so a task that needs only the
// room or the port of one that is about to stop does not count.
func whyWaits(s *object.Service, nodes []object.Node, tasks []*object.Task) string {
	for _, t := range tasks {
		if t.Service != s.ID || t.Node != "" || t.WaitsFor != object.WaitHost {
			continue
		}
		if node, _ := schedule.New(nodes, tasks).Place(t, schedule.Limits{}); node == "" {
			return t.Waiting
		}
	}
	return ""
}

// whyApart says why a service has no replica on its project's host. givenData has the bindings from before the plan.
func (p *placer) whyApart(s *object.Service, host object.Node, givenData *volumebinding.Table) string {
	t := volumebinding.Example(s, 1)
	t.Endpoint = s.Endpoint
	data := givenData.Where(s, t, time.Hour)

	switch {
	case !meets(s, host):
		return "its constraints, its image or its devices rule out " + host.Name()
	case data.Allow != nil && !data.Allow(host):
		return "its data is there"
	case len(s.Options.Joins) > 0:
		return "it joins the container of " + s.Options.Joins[0].Service
	case p.draft.hosts.Fits(t, host.ID) != "":
		return "it does not fit on " + host.Name()
	}
	return "it has not moved yet. It does at its next update, or with minictl cluster rebalance"
}
