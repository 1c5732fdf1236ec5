package stack

import (
	"fmt"
	"path"
	"slices"

	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/cmd/internal/services/volumebinding"
)

// dataInventory is where the cluster has data.
type dataInventory struct {
	site           api.StackSite // the stack's, also once it is removed
	services       []*object.Service
	formerServices []api.ReleaseService // of the stack's kept releases, the latest first, and what a removal has left
	nodes          []object.Node
	bindings       []*object.Binding
	lastHosts      map[string][]string // the IDs of the hosts on which each service's replicas last ran
}

// dataCheck is the one place that guarantees that a path with data keeps it. It compares what each service has at each path, and on
// which hosts, with what a plan would give it.
type dataCheck struct {
	dataInventory
	api.StackData
	stack string
	home  string            // of the new release
	after []*object.Service // services, once the plan is done

	switches []string // what SwitchStorage consents to
	blocks   []string // what nothing consents to
	empty    []string
	notes    []string
}

// dataCheckResult is what a plan does to data.
type dataCheckResult struct {
	refusals []string
	empty    []string // the volumes that start so
	notes    []string
}

// checkData judges the plan that leads to a site.
func checkData(name string, h dataInventory, site api.StackSite, p plan, req api.StackData) dataCheckResult {
	h.nodes = atRest(seeded(h.nodes, req.Seeds))
	c := &dataCheck{dataInventory: h, StackData: req, stack: name, home: site.Home, after: servicesAfter(h.services, p)}
	before, after := c.placement(h.services), c.placement(c.after)

	for _, st := range p {
		if st.Action == keep || st.Action == remove {
			continue
		}

		now, was := serviceNamed(c.after, st.Spec.Name), c.past(st.Spec.Name)
		fresh := c.volumes(now, after)
		switch {
		case volumebinding.Anywhere(&now.Spec): // the files say that its data does not matter
		case was != nil:
			c.comparePaths(was, now)
			c.compareHosts(was, now, before, after)
			c.unkept(st)
		default:
			c.compareLeft(now, fresh)
			c.compareRenamed(now, p)
		}
		if st.Action == create {
			c.checkRemains(now, fresh)
		}
	}

	c.compareSites(site, p)
	return c.verdict()
}

// servicesAfter returns the services that a plan leaves.
func servicesAfter(all []*object.Service, p plan) []*object.Service {
	out := slices.DeleteFunc(slices.Clone(all), func(s *object.Service) bool { return p.step(s.Spec.Name) != nil })
	for _, st := range p {
		if st.Action != remove {
			out = append(out, planned(st.Spec))
		}
	}
	return out
}

func planned(spec swarm.ServiceSpec) *object.Service {
	s := &object.Service{ID: spec.Name}
	s.SetSpec(spec)
	return s
}

// past returns a service as it is, or else as it was in the last release that had it, or nil.
func (c *dataCheck) past(name string) *object.Service {
	if s := serviceNamed(c.services, name); s != nil {
		return s
	}
	if v := find(c.formerServices, func(v *api.ReleaseService) bool { return v.Spec.Name == name }); v != nil {
		return planned(v.Spec)
	}
	return nil
}

// comparePaths finds the paths with data that get other storage.
func (c *dataCheck) comparePaths(was, now *object.Service) {
	old, next := layoutOf(was, c.services), layoutOf(now, c.after)
	for _, p := range paths(old, next) {
		a, b := old.at(p), next.at(p)
		switch text := fmt.Sprintf("%s has its data at %s in %s, and would get %s there", now.Spec.Name, p, a, b); {
		case a.anonymous() && !b.lasts() && slices.Contains(c.Unsure, now.Spec.Name): // the image may have it
		case !c.hasData(was, a), a.same(b), c.RenewAnonymous && a.anonymous() && b.anonymous():
		case a.below != "" && (b.below != "" || b.ReadOnly || !b.lasts()): // said of the mount around it, or a file is laid over it
		case a.ReadOnly && b.Target == "": // it stops reading what another writes
		case slices.Contains(c.Files[now.Spec.Name], p) && (!a.isVolume() || a.inside() != ""): // a file has got :ro, as a note advises
			c.notes = append(c.notes, text)
		default:
			c.switches = append(c.switches, text)
		}
	}
}

// hasData reports whether some service writes to storage, and it exists.
func (c *dataCheck) hasData(s *object.Service, at storage) bool {
	if !at.lasts() || volumebinding.Anywhere(&s.Spec) || !c.exists(s, at) {
		return false
	}

	return !at.ReadOnly || slices.ContainsFunc(c.services, func(o *object.Service) bool {
		return o.Spec.Labels[api.LabelStack] == c.stack && slices.ContainsFunc(volumebinding.Writable(volumebinding.Example(o, 1)), at.overlapsMount)
	})
}

// exists reports whether storage may exist. Only of a local volume does the cluster know.
func (c *dataCheck) exists(s *object.Service, at storage) bool {
	if !at.isVolume() || len(at.options()) > 0 {
		return true
	}

	only := planned(swarm.ServiceSpec{Annotations: s.Spec.Annotations, TaskTemplate: swarm.TaskSpec{
		ContainerSpec: &swarm.ContainerSpec{Mounts: layout{at.Mount}},
	}})
	return slices.ContainsFunc(c.volumeInstances(), func(v volumeInstance) bool { return volumebinding.Names(only, v.node, v.name) })
}

// unkept finds the data that new replicas would not get from the old.
func (c *dataCheck) unkept(st step) {
	if !st.ReplacesContainers && st.Action != restart {
		return
	}

	for _, p := range c.Unkept[st.Spec.Name] {
		c.switches = append(c.switches, fmt.Sprintf("%s has its data at %s in a volume that goes with its replica: "+
			"save it with minictl compose cp, and copy it back afterwards", st.Spec.Name, p))
	}
	for _, dir := range c.Replaced[st.Spec.Name] {
		c.switches = append(c.switches, fmt.Sprintf("%s has its data in the former %s, which was replaced since, and would get the present one",
			st.Spec.Name, dir))
	}
}

// compareLeft finds the volumes that a service had when its stack was removed, and seems to get others for. Their paths are not known.
func (c *dataCheck) compareLeft(now *object.Service, fresh []string) {
	var unused []volumeInstance
	unsure := slices.Contains(c.Unsure, now.Spec.Name)
	returns := unsure
	for _, v := range c.volumeInstances() {
		switch uses := func(s *object.Service) bool { return volumebinding.Names(s, v.node, v.name) }; {
		case v.service != now.Spec.Name:
		case uses(now):
			returns = true
		case !slices.ContainsFunc(c.after, uses) && (!c.RenewAnonymous && !unsure || !api.AnonymousOf(v.service, v.name)):
			unused = append(unused, v)
		}
	}

	for _, v := range unused {
		if len(fresh) > 0 || !returns {
			c.switches = append(c.switches, fmt.Sprintf("%s has left its data in volume %s on %s, and would start without it",
				v.service, v.name, v.node.Name()))
		}
	}
}

// compareRenamed finds the data that a new service would lack at the path where one that the plan removes has it.
func (c *dataCheck) compareRenamed(now *object.Service, p plan) {
	next := layoutOf(now, c.after)
	for _, st := range p {
		was := serviceNamed(c.services, st.Spec.Name)
		if st.Action != remove || was == nil {
			continue
		}

		old := layoutOf(was, c.services)
		for _, at := range paths(old) {
			a, b := old.at(at), next.at(at)
			inUse := slices.ContainsFunc(c.after, func(s *object.Service) bool { return slices.ContainsFunc(layoutOf(s, nil), a.overlapsMount) })
			if !a.ReadOnly && c.hasData(was, a) && b.lasts() && !inUse && (!c.RenewAnonymous || !a.anonymous()) {
				c.switches = append(c.switches, fmt.Sprintf("%s has its data at %s in %s, and %s, which takes its place, would get %s there",
					was.Spec.Name, at, a, now.Spec.Name, b))
			}
		}
	}
}

// compareSites finds a project that takes another's place, and the files of a removed stack that the new one would not see.
func (c *dataCheck) compareSites(site api.StackSite, p plan) {
	switch was := c.site; {
	case c.Namesake:
		c.switches = append(c.switches, fmt.Sprintf("%s is the project in %s, whose services and data this one would take over: "+
			"choose another name with -p, or add -p %[1]s if it is the same project", c.stack, was.Source))
	case was.Source != "" && site.Source != was.Source && p.hasChanges():
		c.notes = append(c.notes, c.stack+" was last deployed from "+was.Source+", and keeps that project's data")
	}

	runs := slices.ContainsFunc(c.services, func(s *object.Service) bool { return s.Spec.Labels[api.LabelStack] == c.stack })
	if runs || !c.site.WritesHome || !slices.ContainsFunc(c.nodes, func(n object.Node) bool { return n.Name() == c.site.Home }) {
		return
	}

	for _, st := range p {
		for _, m := range volumebinding.Writable(volumebinding.Example(planned(st.Spec), 1)) {
			_, inFolder := cutDir(storage{Mount: m}.origin(), path.Dir(site.Folder))
			if site.Home != c.site.Home || site.Folder != c.site.Folder && c.site.Folder != "" && inFolder {
				c.switches = append(c.switches, fmt.Sprintf("%s has left files %s, and would start with those %s", c.stack, where(c.site), where(site)))
			}
		}
	}
}

func where(site api.StackSite) string {
	if site.Folder == "" {
		return "on " + site.Home
	}
	return "in " + site.Folder + " on " + site.Home
}

func (c *dataCheck) verdict() dataCheckResult {
	tidy := func(all []string) []string { return slices.Compact(slices.Sorted(slices.Values(all))) }
	v := dataCheckResult{refusals: tidy(c.blocks), empty: tidy(c.empty), notes: tidy(c.notes)}

	switch switches := tidy(c.switches); {
	case c.SwitchStorage:
		v.notes = append(v.notes, switches...)
	case len(switches) > 0:
		v.refusals = slices.Concat(switches, []string{consent}, v.refusals)
	}
	return v
}

const consent = "if that is what you want, add --switch-storage: it copies nothing, and removes nothing"
