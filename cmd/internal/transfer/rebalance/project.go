package rebalance

import (
	"cmp"
	"fmt"
	"path"
	"slices"
	"strings"
	"time"

	"github.com/moby/moby/api/types/network"
	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/pkg/xslices"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/cmd/internal/services/projecthost"
	"github.com/minictl/minictl/cmd/internal/services/schedule"
	"github.com/minictl/minictl/cmd/internal/services/volumebinding"
	"github.com/minictl/minictl/cmd/internal/transfer"
)

// member is one service of a project.
type member struct {
	*object.Service
	tasks   []*object.Task // those that are meant to run, other than on hosts that are down; none for a job
	volumes []volumeGroup
	// hosts has the names of the hosts with its data, or else that of its pin, or else those of the hosts with its tasks.
	hosts []string
	// stays says why it cannot leave them, or is "".
	stays string
}

// project describes a project for the choice of moves. Its parts leave out the services that belong on other hosts: those that cannot
// come, and the further replicas of a service.
func (s *state) project(name string) *project {
	members := s.membersOf(name)
	own := s.hostOf(name, members)
	p := &project{name: name, parts: []api.ProjectPart{{Host: own.Name(), Memory: cmp.Or(s.Budget(name), projecthost.Allowance)}}}
	if p.stays = cmp.Or(s.frozen[name], s.whyUnwell(members, own)); p.stays != "" {
		return p
	}
	p.stays = s.whyProjectStays(name, members)

	members = s.belongingOn(own, members)
	for _, m := range members {
		s.addMember(p, m)
	}
	if p.stays == "" || len(p.parts) > 1 {
		p.refusals = s.refusals(p, members)
	}
	return p
}

func (s *state) membersOf(project string) (members []*member) {
	for _, service := range s.Services {
		if projecthost.ProjectOf(service) != project {
			continue
		}

		m := &member{Service: service, tasks: s.tasksOf(service)}
		m.hosts = s.hostsOf(m)
		m.volumes = xslices.Filter(s.volumes, func(group volumeGroup) bool { return slices.Contains(s.usersOf(group), service) })
		if len(m.hosts)+len(m.tasks) > 0 {
			m.stays = cmp.Or(s.whyNeedsHost(m), s.whyTiedToOthers(m), s.whyDataStays(m))
			members = append(members, m)
		}
	}
	return members
}

func (s *state) tasksOf(service *object.Service) (tasks []*object.Task) {
	for t := range s.Tasks {
		isLive := t.Service == service.ID && t.Wanted() && !t.Ended()
		if isLive && service.Spec.Mode.Replicated != nil && (t.Node == "" || transfer.IsUp(s.nodeNamed(t.Node))) {
			tasks = append(tasks, t)
		}
	}
	slices.SortStableFunc(tasks, func(a, b *object.Task) int { return cmp.Compare(a.Slot, b.Slot) })
	return tasks
}

func (s *state) hostsOf(m *member) (names []string) {
	if withData := s.Data.DataHosts(m.Spec.Name); len(withData) > 0 {
		return withData
	}
	if pinned := volumebinding.PinnedHost(m.Spec); pinned != "" {
		return []string{pinned}
	}
	for _, t := range m.tasks {
		if t.Node != "" {
			names = xslices.AppendUnique(names, []string{s.nodeNamed(t.Node).Name()})
		}
	}
	return names
}

// usersOf returns the services whose replicas are bound to some volumes.
func (s *state) usersOf(group volumeGroup) []*object.Service {
	return xslices.Filter(s.Services, func(service *object.Service) bool {
		return slices.ContainsFunc(group.Replicas, func(replica string) bool {
			return strings.TrimSuffix(replica, path.Ext(replica)) == service.Spec.Name
		})
	})
}

// whyNeedsHost says what a service needs of its present host, or returns "".
func (s *state) whyNeedsHost(m *member) string {
	name, task := m.Spec.Name, volumebinding.Example(m.Service, 1)
	task.Endpoint = m.Endpoint
	isOnHostNetwork := slices.ContainsFunc(task.Spec.Networks, func(n swarm.NetworkAttachmentConfig) bool { return n.Target == network.NetworkHost })
	recorded := s.releases[projecthost.ProjectOf(m.Service)].Service(name)
	followsData := recorded != nil && recorded.PinFollowsData && len(m.volumes) > 0

	if paths := volumebinding.StorageOfKind(volumebinding.HostPath, m.Service); len(paths) > 0 {
		return name + " mounts " + paths[0].Source
	}
	switch pinned := volumebinding.PinnedHost(m.Spec); {
	case len(schedule.HostPorts(task)) > 0:
		return name + " has a port on its host alone"
	case isOnHostNetwork, m.Options.OfHost && len(m.Options.Joins) == 0:
		return name + " needs a device or the network of its host"
	case pinned == "" || followsData:
		return ""
	case recorded == nil || recorded.HasGivenConstraints:
		return name + " has a constraint that names " + pinned
	default:
		return "its deploy keeps " + name + " on " + pinned
	}
}

// whyTiedToOthers says what a service shares with one that would not move with it, or returns "".
func (s *state) whyTiedToOthers(m *member) string {
	name := m.Spec.Name
	if len(volumebinding.OtherMembers(m.Service, s.Services)) > 0 {
		return name + " is a member of a replicated database"
	}

	joins := func(joiner, lender *object.Service) bool {
		return slices.ContainsFunc(joiner.Options.Joins, func(j object.Join) bool { return j.Service == lender.Spec.Name })
	}
	for _, other := range s.Services {
		isStranger := projecthost.ProjectOf(other) != projecthost.ProjectOf(m.Service)
		if joins(m.Service, other) && (isStranger || len(s.tasksOf(other)) == 0) {
			return name + " joins the container of " + other.Spec.Name
		}
		if isStranger && joins(other, m.Service) {
			return other.Spec.Name + " joins the container of " + name
		}
	}

	for _, group := range m.volumes {
		for _, user := range s.usersOf(group) {
			if projecthost.ProjectOf(user) != projecthost.ProjectOf(m.Service) {
				return name + " shares a volume with " + user.Spec.Name
			}
		}
	}
	return ""
}

// whyDataStays says why a service's data cannot move, or returns "".
func (s *state) whyDataStays(m *member) string {
	name := m.Spec.Name
	for _, group := range m.volumes {
		switch {
		case len(m.hosts) > 1:
			return name + " has volumes on several hosts"
		case group.Device != "":
			return name + " has its data in " + group.Device
		case len(group.SystemPaths) > 0:
			return name + " mounts " + group.SystemPaths[0]
		case s.leavesVolumes:
			return name + " has a volume"
		case group.size == api.UnknownSize:
			return group.Host + " has not said how large the volumes of " + name + " are"
		}
	}

	hasUnnamedVolumes := slices.ContainsFunc(m.tasks, func(t *object.Task) bool { return len(t.Status.Anonymous) > 0 })
	if hasUnnamedVolumes && !volumebinding.HasDisposableData(&m.Spec) {
		return name + " has anonymous volumes"
	}
	return ""
}

// hostOf returns the host on which a project should be together. That is the only one with services that cannot leave, if there is one.
func (s *state) hostOf(project string, members []*member) object.Node {
	var anchors []string
	for _, m := range members {
		if m.stays != "" {
			anchors = xslices.AppendUnique(anchors, m.hosts)
		}
	}
	if len(anchors) == 1 && s.ChosenHost(project) == "" && s.nodeNamed(anchors[0]).ID != "" {
		return s.nodeNamed(anchors[0])
	}
	own, _ := s.HostOf(project)
	return own
}

// whyUnwell says why a project is in no state to move, or returns "". Nobody could tell whether it serves again.
func (s *state) whyUnwell(members []*member, own object.Node) string {
	hosts := []string{own.Name()}
	for _, m := range members {
		hosts = append(hosts, m.hosts...)
		if slices.ContainsFunc(m.tasks, func(t *object.Task) bool { return !t.Serves() && !isStarting(t) }) {
			return m.Spec.Name + " does not serve: see minictl service ps " + m.Spec.Name
		}
	}

	for _, name := range hosts {
		switch n := s.nodeNamed(name); {
		case name == "":
			return "no host is ready and active"
		case !transfer.IsUp(n):
			return "it needs " + name + ", which is down"
		case !schedule.Available(n):
			return fmt.Sprintf("the availability of %s is %s. To move everything off it, run minictl node evacuate %[1]s", name, n.Spec.Availability)
		case !s.takesProjects(n):
			return name + " has not said how much memory it uses"
		}
	}
	return ""
}

// isStarting reports whether a task that does not serve is on its way to that, as just after the move of its volumes.
func isStarting(t *object.Task) bool {
	hasHost := t.Node != "" || t.WaitsFor == object.WaitHold
	life := t.Life()
	return hasHost && t.State() != swarm.TaskStateRunning && len(t.Failures) == 0 && life.ExitCount == 0 && life.UnhealthySince.IsZero()
}

// whyProjectStays returns the rule that keeps a project on its host, or "".
func (s *state) whyProjectStays(project string, members []*member) string {
	if home := s.ChosenHost(project); home != "" {
		return "it was deployed with --home " + home
	}
	for _, m := range members {
		if m.stays != "" {
			return m.stays
		}
		if slices.ContainsFunc(m.tasks, func(t *object.Task) bool { return !t.Serves() }) {
			return m.Spec.Name + " is still starting"
		}
	}

	switch {
	case !slices.ContainsFunc(members, func(m *member) bool { return len(m.tasks) > 0 }):
		return "nothing of it runs"
	case !slices.ContainsFunc(members, func(m *member) bool { return len(m.hosts) == 1 }):
		return "all of its services are spread over several hosts"
	}

	// A stopped replica starts in the container that it has, unless its data has moved.
	for _, service := range s.Services {
		isLeftBehind := projecthost.ProjectOf(service) == project && len(s.Data.DataHosts(service.Spec.Name)) == 0 && s.isStopped(service)
		if isLeftBehind {
			return service.Spec.Name + " is stopped, and would start apart from the others"
		}
	}
	return ""
}

// isStopped reports whether a user has stopped a service, or the containers of all its replicas.
func (s *state) isStopped(service *object.Service) bool {
	if service.Spec.Mode.Replicated == nil || len(s.tasksOf(service)) > 0 {
		return false
	}
	for t := range s.Tasks {
		if t.Service == service.ID && t.StoppedByUser() {
			return true
		}
	}
	return service.Stopped
}

// belongingOn returns the members that are on a project's host, or can come there.
func (s *state) belongingOn(own object.Node, members []*member) []*member {
	cannotCome := func(m *member) bool {
		return !slices.Contains(m.hosts, own.Name()) && (m.stays != "" || !schedule.Allows(withoutPin(m.Service), own))
	}
	return xslices.Filter(members, func(m *member) bool {
		return len(m.hosts) > 0 && !slices.ContainsFunc(members, func(other *member) bool { return cannotCome(other) && m.movesWith(other) })
	})
}

// movesWith reports whether two members are the same, or have volumes that only move together.
func (m *member) movesWith(other *member) bool {
	return m == other || slices.ContainsFunc(m.volumes, func(mine volumeGroup) bool {
		return slices.ContainsFunc(other.volumes, func(theirs volumeGroup) bool {
			return mine.Host == theirs.Host && slices.Equal(mine.Volumes, theirs.Volumes)
		})
	})
}

// withoutPin returns a service as it would be once its pin has followed its data. A member with any other pin stays.
func withoutPin(service *object.Service) *object.Service {
	if volumebinding.PinnedHost(service.Spec) == "" {
		return service
	}
	unpinned := *service
	unpinned.Spec = api.CloneSpec(service.Spec)
	unpinned.Spec.TaskTemplate.Placement.Constraints = nil
	return &unpinned
}

// partHost returns the name of the host that a member would leave in a move of its project.
func (m *member) partHost(p *project) string {
	if slices.Contains(m.hosts, p.host()) {
		return p.host()
	}
	return m.hosts[0]
}

// movingTasks returns the tasks that a move of the project would replace: all that are with the member's volumes, and otherwise one.
func (s *state) movingTasks(p *project, m *member) []*object.Task {
	host := s.nodeNamed(m.partHost(p))
	tasks := xslices.Filter(m.tasks, func(t *object.Task) bool { return t.Node == host.ID })
	if len(m.volumes) == 0 && len(tasks) > 1 {
		return tasks[:1]
	}
	return tasks
}

// addMember adds a service and its volumes to the project's part on their host.
func (s *state) addMember(p *project, m *member) {
	host := m.partHost(p)
	if !slices.ContainsFunc(p.parts, func(part api.ProjectPart) bool { return part.Host == host }) {
		p.parts = append(p.parts, api.ProjectPart{Host: host})
	}
	part := xslices.Find(p.parts, func(part *api.ProjectPart) bool { return part.Host == host })

	if len(m.tasks) > 0 {
		p.services = append(p.services, m.Spec.Name)
		part.Services = append(part.Services, m.Spec.Name)
	}
	if s.Budget(p.name) == 0 { // a budget covers all members
		for _, t := range s.movingTasks(p, m) {
			part.Memory += s.memory[t.Node].ByTask[t.DockerID()] + schedule.ReservedMemory(t)
		}
	}

	for _, group := range m.volumes {
		isAdded := slices.ContainsFunc(group.Volumes, func(name string) bool { return slices.Contains(part.Volumes, name) })
		if isAdded || m.stays != "" {
			continue
		}
		part.Volumes = append(part.Volumes, group.Volumes...)
		part.Size += group.size
		for target, replaced := range group.Replaces {
			if part.Replaces == nil {
				part.Replaces = map[string][]string{}
			}
			part.Replaces[target] = append(part.Replaces[target], replaced...)
		}
	}
}

// refusals says why each host could not run all members side by side, by the host's name.
func (s *state) refusals(p *project, members []*member) map[string]string {
	refusals := map[string]string{}
	scheduler := schedule.New(s.Nodes, slices.Collect(s.Tasks))
	for _, n := range s.Nodes {
		var trials []*object.Task
		for _, m := range members {
			if slices.Contains(m.hosts, n.Name()) {
				continue
			}
			refusals[n.Name()] = cmp.Or(refusals[n.Name()], s.whyBarred(m, n))

			for _, t := range s.movingTasks(p, m) {
				trial := *t
				trial.ID, trial.Node = t.ID+"/trial", n.ID
				trial.Spec.Placement = withoutPin(m.Service).Spec.TaskTemplate.Placement
				if why := scheduler.Fits(&trial, n.ID); why != "" {
					refusals[n.Name()] = cmp.Or(refusals[n.Name()], m.Spec.Name+" could not start there ("+why+")")
				}
				scheduler.Take(&trial)
				trials = append(trials, &trial)
			}
		}
		for _, trial := range trials {
			scheduler.Release(trial)
		}
	}
	return refusals
}

// whyBarred says why a service or its volumes cannot go to a host, however much room that has. It returns "" if they can.
func (s *state) whyBarred(m *member, n object.Node) string {
	name := m.Spec.Name
	switch {
	case n.DiskFull:
		return "its disk is full"
	case !schedule.Allows(withoutPin(m.Service), n):
		return "the constraints, the image or the devices of " + name + " rule it out"
	}

	for _, group := range m.volumes {
		if !slices.Contains(group.Targets, n.Name()) {
			return fmt.Sprintf("the volumes of %s cannot go there. To see why: minictl volume move %s %s", name, strings.Join(group.Volumes, " "), n.Name())
		}
	}
	if len(m.volumes) > 0 {
		return ""
	}

	const taskAge = time.Hour // for a young task, Where may put the decision off
	if data := s.Data.Where(m.Service, volumebinding.Example(m.Service, 1), taskAge); data.Allow != nil && !data.Allow(n) {
		return "it lacks a volume of " + name
	}
	return ""
}
