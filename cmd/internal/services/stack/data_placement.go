package stack

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/moby/moby/api/types/mount"
	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/cmd/internal/services/schedule"
	"github.com/minictl/minictl/cmd/internal/services/volumebinding"
	"github.com/minictl/minictl/runtime/volume"
)

// slotsChecked bounds the work for one service. Further replicas are like the last.
const slotsChecked = 100

// volumeInstance is a volume on a host.
type volumeInstance struct {
	name    string
	node    object.Node
	service string // that is bound to it; empty if only the host reports it
}

// volumeInstances returns the volumes that exist.
func (h dataInventory) volumeInstances() (out []volumeInstance) {
	for _, n := range h.nodes {
		for _, v := range n.Volumes {
			if v.MovedTo == "" {
				out = append(out, volumeInstance{name: v.Name, node: n})
			}
		}
		for _, b := range h.bindings {
			if b.Node == n.ID && b.RemovedFrom == "" && (b.ID != "" || !n.Identifies) {
				out = append(out, volumeInstance{b.Volume, n, b.Service})
			}
		}
	}
	return out
}

// ranOn returns the IDs of the hosts on which each service's replicas last ran.
func (s *clusterState) ranOn() map[string][]string {
	out := map[string][]string{}
	for _, v := range s.ownServices() {
		tasks, seen := s.tasksOf(&v), map[int]bool{}
		slices.SortFunc(tasks, func(a, b swarm.Task) int { return b.CreatedAt.Compare(a.CreatedAt) })
		for _, t := range tasks {
			if t.Status.ContainerStatus != nil && (!seen[t.Slot] || isGlobal(v.Spec)) {
				seen[t.Slot], out[v.Spec.Name] = true, append(out[v.Spec.Name], t.NodeID)
			}
		}
	}
	return out
}

// seeded returns the hosts as they are once some volumes are filled.
func seeded(nodes []object.Node, seeds map[string]string) []object.Node {
	nodes = slices.Clone(nodes)
	for i, n := range nodes {
		for name, host := range seeds {
			if _, there := n.Volume(name); host == n.Name() && !there {
				nodes[i].Volumes = append(slices.Clip(nodes[i].Volumes), volume.Instance{Name: name})
			}
		}
	}
	return nodes
}

// atRest returns the hosts as they are once imports and restores have ended and disks are back.
func atRest(nodes []object.Node) []object.Node {
	nodes = slices.Clone(nodes)
	for i := range nodes {
		nodes[i].Volumes = slices.Clone(nodes[i].Volumes)
		for j := range nodes[i].Volumes {
			v := &nodes[i].Volumes[j]
			v.Importing, v.Restoring, v.Unmounted = false, false, false
		}
	}
	return nodes
}

// placement returns the table by which the leader would place some services.
func (h dataInventory) placement(services []*object.Service) *volumebinding.Table {
	return volumebinding.New(volumebinding.State{Services: services, Nodes: h.nodes, Bindings: h.bindings})
}

// exampleTasks returns a task for each replica of a service, and for one if it is scaled to none. A global service has one for all hosts.
func exampleTasks(s *object.Service, tb *volumebinding.Table) (out []*object.Task) {
	n := 1
	if !volumebinding.Single(&s.Spec) && !isGlobal(s.Spec) {
		n = max(1, min(replicasOf(s.Spec), slotsChecked))
	}

	slots := slices.Clone(tb.Slots(s))
	for slot := 1; len(slots) < n; slot++ {
		if !slices.Contains(slots, slot) {
			slots = append(slots, slot)
		}
	}
	for _, slot := range slots[:n] {
		out = append(out, volumebinding.Example(s, slot))
	}
	return out
}

// reach returns the hosts on which a service's replicas could run, or why one would wait for its volumes.
func (c *dataCheck) reach(s *object.Service, tb *volumebinding.Table) (hosts []object.Node, wait string) {
	p := cmp.Or(s.Spec.TaskTemplate.Placement, &swarm.Placement{})
	allowed := slices.DeleteFunc(slices.Clone(c.nodes), func(n object.Node) bool { return !schedule.Allows(p, n) })
	if isGlobal(s.Spec) {
		return allowed, ""
	}

	for _, t := range exampleTasks(s, tb) {
		v := tb.Where(s, t, time.Hour)
		if v.Wait != "" {
			return nil, v.Wait
		}

		fit := slices.DeleteFunc(slices.Clone(allowed), func(n object.Node) bool { return v.Allow != nil && !v.Allow(n) })
		if len(fit) == 0 {
			return nil, v.Explain(func(node string) string { return c.exclusion(p.Constraints, node) })
		}
		hosts = append(hosts, slices.DeleteFunc(fit, func(n object.Node) bool { return containsHost(hosts, n.ID) })...)
	}
	return hosts, ""
}

// exclusion says what keeps a service off the host of its volume.
func (c *dataCheck) exclusion(constraints []string, node string) string {
	if slices.ContainsFunc(c.nodes, func(n object.Node) bool { return n.ID == node && schedule.Meets(constraints, n) }) {
		return "its image is not for that host's processor, as one would be that is built there"
	}
	if slices.Equal(constraints, []string{"node.hostname==" + c.home}) {
		return "the service belongs on " + c.home + ", the stack's home, which --home changes"
	}
	return "the service has the constraints " + strings.Join(constraints, ", ")
}

func containsHost(hosts []object.Node, id string) bool {
	return slices.ContainsFunc(hosts, func(n object.Node) bool { return n.ID == id })
}

func hostNames(hosts []object.Node) string {
	var names []string
	for _, n := range hosts {
		names = append(names, n.Name())
	}
	return strings.Join(slices.Compact(slices.Sorted(slices.Values(names))), ", ")
}

// volumes finds a service that could not get to its volumes. It returns those that are new.
func (c *dataCheck) volumes(s *object.Service, tb *volumebinding.Table) (fresh []string) {
	hosts, wait := c.reach(s, tb)
	if wait != "" {
		c.waits(s, wait)
	}

	copies := c.volumeInstances()
	for _, name := range volumesOf(s, tb, hosts) {
		var near bool
		var bound, reported []object.Node
		for _, v := range copies {
			switch {
			case v.name != name:
			case containsHost(hosts, v.node.ID):
				near = true
			case v.service != "":
				bound = append(bound, v.node)
			default:
				reported = append(reported, v.node)
			}
		}

		const apart = "%s would get an empty volume %s on %s, and the data is on %s"
		switch {
		case near && c.Seeds[name] != "":
			fresh = append(fresh, name)
			continue
		case near:
			continue
		case len(bound) > 0 && !volumebinding.Anywhere(&s.Spec):
			c.switches = append(c.switches, fmt.Sprintf(apart, s.Spec.Name, name, hostNames(hosts), hostNames(bound)))
		case len(reported) > 0: // a worker's word must not stop a deploy
			c.notes = append(c.notes, fmt.Sprintf("volume %s on %s is not used: %s cannot run there", name, hostNames(reported), s.Spec.Name))
		}
		fresh, c.empty = append(fresh, name), append(c.empty, name)
	}
	return fresh
}

// volumesOf returns the names of the volumes that a service would keep in the data root of some hosts.
func volumesOf(s *object.Service, tb *volumebinding.Table, hosts []object.Node) (names []string) {
	for _, t := range exampleTasks(s, tb) {
		own := *t.Spec.ContainerSpec
		own.Mounts = slices.DeleteFunc(slices.Clone(own.Mounts), func(m mount.Mount) bool { return len(storage{Mount: m}.options()) > 0 })
		t.Spec.ContainerSpec = &own

		for _, n := range hosts {
			if isGlobal(s.Spec) {
				t.Slot, t.For = 0, n.ID
			}
			names = append(names, volumebinding.Local(t, n)...)
		}
	}
	return slices.Compact(slices.Sorted(slices.Values(names)))
}

// waits refuses what would leave a service waiting for its volumes. One that is new may have to exist before it can be bound.
func (c *dataCheck) waits(s *object.Service, why string) {
	text := s.Spec.Name + " could not start: " + strings.ReplaceAll(why, "`", "")
	was := serviceNamed(c.services, s.Spec.Name)
	if was == nil {
		c.switches = append(c.switches, text)
	} else if _, already := c.reach(was, c.placement(c.services)); already == "" {
		c.blocks = append(c.blocks, text)
	}
}

// compareHosts finds the paths that keep their mount, but would have it on another host, or on more.
func (c *dataCheck) compareHosts(was, now *object.Service, before, after *volumebinding.Table) {
	from, _ := c.reach(was, before)
	to, _ := c.reach(now, after)
	if len(from) == 0 || len(to) == 0 {
		return
	}

	ran := slices.DeleteFunc(slices.Clone(from), func(n object.Node) bool {
		ids := c.lastHosts[was.Spec.Name]
		return len(ids) > 0 && !slices.Contains(ids, n.ID)
	})
	spread, spreads := !volumebinding.Single(&was.Spec) && len(from) > 1, !volumebinding.Single(&now.Spec) && len(to) > 1
	leaves := slices.ContainsFunc(ran, func(n object.Node) bool { return !containsHost(to, n.ID) })
	strays := slices.ContainsFunc(to, func(n object.Node) bool { return !containsHost(from, n.ID) })

	old, next := layoutOf(was, c.services), layoutOf(now, c.after)
	for _, p := range paths(old) {
		a, b := old.at(p), next.at(p)
		text := fmt.Sprintf("%s has its data at %s in %s on %s, and ", now.Spec.Name, p, a, hostNames(ran))
		switch bound := a.isVolume() && b.isVolume(); {
		case !c.hasData(was, a) || !a.same(b) || !a.local():
		case spreads && !spread && !b.anonymous(), isGlobal(now.Spec) != isGlobal(was.Spec) && b.anonymous():
			c.switches = append(c.switches, text+"its replicas would each have their own, on "+hostNames(to))
		case leaves && (!bound || isGlobal(was.Spec)), strays && !bound && !spread:
			c.switches = append(c.switches, text+"would run with the files of "+strings.ReplaceAll(hostNames(to), ",", " or"))
		}
	}
}
