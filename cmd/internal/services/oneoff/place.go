package oneoff

import (
	"cmp"
	"fmt"
	"maps"
	"path"
	"slices"
	"strings"

	mobycontainer "github.com/moby/moby/api/types/container"
	"github.com/moby/moby/api/types/mount"
	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/apierror"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/cmd/internal/services/projecthost"
	"github.com/minictl/minictl/cmd/internal/services/schedule"
	"github.com/minictl/minictl/cmd/internal/services/volumebinding"
	"github.com/minictl/minictl/runtime/container"
	"github.com/minictl/minictl/runtime/volume"
)

// placing is the search for a one-off's host. It is pure.
type placing struct {
	view  *object.View
	nodes []object.Node
	table *volumebinding.Table

	service *object.Service
	task    *object.Task // with the mounts of the command line, to look for their data
}

// place returns a one-off's task, on the host of its data. Without data it prefers a manager, whose containers need no grant.
func place(s *object.Service, o api.OneOff, v *object.View, nodes []object.Node, self string) (*object.Task, object.Node, error) {
	p := &placing{view: v, nodes: nodes, service: s, table: volumebinding.New(volumebinding.State{
		Services: slices.Collect(maps.Values(v.Services)), Nodes: nodes, Bindings: slices.Collect(maps.Values(v.Bindings)),
	})}

	t := p.example(o)
	var err error
	if p.task, err = withBinds(t, o.Binds); err != nil {
		return nil, object.Node{}, err
	}

	var refusals []string
	for _, n := range slices.SortedFunc(slices.Values(nodes), p.byPreference(self)) {
		why := p.assign(t, n)
		if why == "" && o.Here && n.ID != self {
			why = "it can run on " + n.Name() + ", but -v has a path of the host that you are on"
		}
		if why == "" {
			return t, n, nil
		}
		if !slices.Contains(refusals, why) {
			refusals = append(refusals, why)
		}
	}
	return nil, object.Node{}, apierror.Conflict("no host can run %s: %s", o.Service, strings.Join(refusals, "; "))
}

// example returns a task like that of the service's first replica. As in compose, its anonymous volumes are its own.
func (p *placing) example(o api.OneOff) *object.Task {
	s := p.service
	t := volumebinding.Example(s, p.firstSlot(s))

	spec := *t.Spec.ContainerSpec
	spec.Mounts, t.Spec.ContainerSpec = slices.Clone(spec.Mounts), &spec
	for i, m := range spec.Mounts {
		if m.Type == mount.TypeVolume && api.IsAnonymousVolumeOf(s.Spec.Name, strings.Replace(m.Source, api.AnonymousVolumeSuffix, ".1", 1)) {
			spec.Mounts[i].Source = ""
		}
	}

	if e := s.Spec.EndpointSpec; o.ServicePorts && e != nil {
		for _, port := range e.Ports {
			port.PublishMode = swarm.PortConfigPublishModeHost
			t.Endpoint.Ports = append(t.Endpoint.Ports, api.ServicePortOf(port))
		}
	}
	return t
}

// firstSlot returns the slot that has had data for longest, or 0 for a global service.
func (p *placing) firstSlot(s *object.Service) int {
	if s.Spec.Mode.Global != nil || s.Spec.Mode.GlobalJob != nil {
		return 0
	}
	return append(slices.Clip(p.table.Slots(s)), 1)[0]
}

// withBinds returns a task that also has the mounts of -v, in place of its own at those paths.
func withBinds(t *object.Task, binds []string) (*object.Task, error) {
	more, err := container.Mounts(&mobycontainer.HostConfig{Binds: binds})
	if err != nil {
		return nil, err
	}

	spec := *t.Spec.ContainerSpec
	spec.Mounts = slices.DeleteFunc(slices.Clone(t.Mounts()), func(m mount.Mount) bool { return covers(more, m.Target) })
	for _, m := range more {
		spec.Mounts = append(spec.Mounts, mount.Mount{Type: m.Type, Source: cmp.Or(m.Name, m.Source), Target: m.Target})
	}

	out := *t
	out.Spec.ContainerSpec, out.Options.Binds = &spec, nil
	return &out, nil
}

func covers(mounts []container.Mount, target string) bool {
	return slices.ContainsFunc(mounts, func(m container.Mount) bool { return path.Clean(m.Target) == path.Clean(target) })
}

// byPreference puts the hosts of replicas first if the service mounts their files, and then its project's host and those that
// need fetch no image.
func (p *placing) byPreference(self string) func(a, b object.Node) int {
	had := map[string]bool{}
	for _, t := range p.view.Tasks {
		had[t.Node] = had[t.Node] || t.Name == p.service.Spec.Name && t.Status.Container != ""
	}

	ofHost := volumebinding.MountsHostPath(volumebinding.Example(p.service, 1)) || p.service.Options.OfHost
	beside := p.projectHost()
	rank := func(n object.Node) (r int) {
		for _, worse := range []bool{!schedule.Available(n), ofHost && !had[n.ID], n.Worker, n.ID != beside, !had[n.ID], n.ID != self} {
			r *= 2
			if worse {
				r++
			}
		}
		return r
	}
	return func(a, b object.Node) int {
		return cmp.Or(cmp.Compare(rank(a), rank(b)), cmp.Compare(a.Name(), b.Name()))
	}
}

// projectHost returns the ID of the host on which the service's project runs, or "" if none of it does.
func (p *placing) projectHost() string {
	project := projecthost.ProjectOf(p.service)
	if project == "" {
		return ""
	}

	cluster := projecthost.Cluster{
		Nodes: p.nodes, Services: slices.Collect(maps.Values(p.view.Services)), Tasks: maps.Values(p.view.Tasks), Data: p.table,
		Stack: func(string) api.Stack { return api.Stack{} }, // the replicas tell enough
	}
	host, _ := cluster.HostOf(project)
	if cluster.Affinities(project)[host.ID] == (projecthost.Affinity{}) {
		return ""
	}
	return host.ID
}

// assign puts t on a node, or says what speaks against that.
func (p *placing) assign(t *object.Task, n object.Node) (why string) {
	t.Node, t.Volumes, t.Joined = n.ID, map[string]string{}, map[string]object.Joined{}

	hasData := false
	for _, name := range volumebinding.Local(p.task, n) {
		copies := p.copies(name)
		if len(copies) == 0 || volumebinding.HasDisposableData(&p.service.Spec) {
			continue
		}

		i := slices.IndexFunc(copies, func(c *object.Binding) bool { return c.Node == n.ID })
		if i < 0 {
			return p.describe(copies[0])
		}
		if why := p.held(n, name); why != "" {
			return why
		}
		hasData = true
		if copies[i].ID != "" {
			t.Volumes[name] = copies[i].ID
		}
	}

	for _, b := range p.table.All() {
		isOwn := b.Service == p.service.Spec.Name && b.Slot == p.firstSlot(p.service)
		if !isOwn || !slices.Contains(volumebinding.Directories(p.task, n), b.Volume) {
			continue
		}
		if b.Node != n.ID {
			return p.describe(b)
		}
		hasData = true
	}

	for _, j := range t.Options.Joins {
		id := p.lender(j, n)
		if id == "" {
			return "it needs a container of " + j.Service + " on the same host"
		}
		t.Joined[j.Service] = object.Joined{Container: id}
	}

	placement := cmp.Or(t.Spec.Placement, &swarm.Placement{})
	switch {
	case !schedule.Meets(placement.Constraints, n):
		return "it is constrained to " + strings.Join(placement.Constraints, ", ")
	case !schedule.Supports(placement.Platforms, n.Description.Platform):
		return "its image is not for the platform of " + n.Name()
	case !n.HasDevices(t.Options.Devices):
		return n.Name() + " lacks " + container.DescribeDevices(t.Options.Devices)
	case n.Status.State != swarm.NodeStateReady:
		return n.Name() + " is down"
	case !schedule.Available(n) && !hasData:
		return n.Name() + " takes no new containers"
	}
	return ""
}

// copies returns the copies of a volume that hold the data which its name stands for: the service's own, or else those of the services
// that it shares the name with, or else whichever exist. A name alone is no evidence, since any host may have an empty namesake.
func (p *placing) copies(volume string) []*object.Binding {
	var own, others, former []*object.Binding
	for _, b := range p.table.All() {
		s := p.named(b.Service)
		switch {
		case b.Volume != volume || b.ID == "" && !b.Chosen:
		case s == nil || b.Slot != p.firstSlot(s):
			former = append(former, b)
		case s == p.service:
			own = append(own, b)
		default:
			others = append(others, b)
		}
	}

	var found []*object.Binding
	for _, n := range p.nodes {
		if c, ok := n.Volume(volume); ok && c.MovedTo == "" && !c.Portable {
			found = append(found, &object.Binding{Volume: volume, Node: n.ID, Host: n.Name(), ID: c.ID})
		}
	}

	for _, best := range [][]*object.Binding{own, others, former} {
		if len(best) > 0 {
			return best
		}
	}
	return found
}

func (p *placing) named(name string) *object.Service {
	if name == p.service.Spec.Name {
		return p.service
	}
	for _, s := range p.view.Services {
		if s.Spec.Name == name {
			return s
		}
	}
	return nil
}

func (p *placing) describe(b *object.Binding) string {
	if !slices.ContainsFunc(p.nodes, func(n object.Node) bool { return n.ID == b.Node }) {
		return fmt.Sprintf("%s is on %s, which has left the cluster", volume.Describe(b.Volume), b.Host)
	}
	return fmt.Sprintf("%s is on %s", volume.Describe(b.Volume), b.Host)
}

// held says why nothing may use a volume on a node now, as during a move.
func (p *placing) held(n object.Node, volume string) string {
	if c, _ := n.Volume(volume); c.Restoring {
		return "volume " + volume + " is being restored from a copy"
	}
	if h := p.view.Holds[(&object.Hold{Node: n.ID, Volume: volume}).Key()]; h != nil {
		return cmp.Or(h.Why, "volume "+volume+" is held")
	}
	return ""
}

// lender returns the newest container of a service on a node. One that lends a namespace must run.
func (p *placing) lender(j object.Join, n object.Node) (id string) {
	for _, t := range slices.SortedFunc(maps.Values(p.view.Tasks), object.Older) {
		runs := t.Wanted() && !t.Ended() && t.Status.PID != 0
		if t.Name == j.Service && t.Node == n.ID && (runs || !j.Namespace && t.State() == swarm.TaskStateComplete) {
			id = t.Status.Container
		}
	}
	return id
}
