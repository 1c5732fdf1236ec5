package move

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/moby/moby/api/types/mount"
	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/apierror"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/runtime/volume"
)

// plan is what a move involves besides data.
type plan struct {
	Replicas []object.Replica `json:"replicas,omitempty"` // those that are meant to run
	Grace    time.Duration    `json:"grace,omitempty"`    // the longest that their services have set
	Warnings []string         `json:"warnings,omitempty"`
}

// home returns the host of the volume that a user means: the only one of that name, or the only one with replicas.
func (v *view) home(name string) (swarm.Node, error) {
	var found, bound []swarm.Node
	var hosts []string
	for _, n := range v.nodes {
		if !v.has(n.ID, name) {
			continue
		}
		found, hosts = append(found, n), append(hosts, hostname(n))
		if len(v.replicas(n.ID, []string{name})) > 0 {
			bound = append(bound, n)
		}
	}

	if len(bound) == 1 {
		found = bound
	}

	switch {
	case len(found) == 0:
		return swarm.Node{}, apierror.NotFound("no host reports a current copy of volume %s: "+
			"check the name, and that its host is up and upgraded", name)
	case len(found) > 1:
		return swarm.Node{}, apierror.Conflict("%s each have a volume %s: choose one with --from HOST", list(hosts), name)
	case !ready(found[0]):
		return swarm.Node{}, apierror.Unavailable("volume %s is on %s, which is down: a move needs both hosts", name, hostname(found[0]))
	}

	// A namesake must not pass for the data of a replica whose own copy is lost, or is just being handed over.
	for _, b := range v.bindings {
		same := func(c volume.Instance) bool { return c.Name == name && c.ID == b.ID }
		if len(bound) == 0 && b.Volume == name && v.services[b.Service] != nil && !slices.ContainsFunc(v.copies[found[0].ID], same) {
			return swarm.Node{}, apierror.Conflict("the volume %s that %s is bound to is not available: see minictl service volumes, "+
				"or move the other one of that name with --from %s", name, b.Replica, hosts[0])
		}
	}
	return found[0], nil
}

// chosen is home for a user who has named the source. If the volume has made this move already, that is the target.
func (v *view) chosen(name string, from, to swarm.Node) (swarm.Node, error) {
	i := slices.IndexFunc(v.copies[from.ID], func(c volume.Instance) bool { return c.Name == name })
	switch {
	case i >= 0 && !v.has(from.ID, name) && slices.Contains(v.copies[to.ID], volume.Instance{Name: name, ID: v.copies[from.ID][i].ID}):
		return to, nil
	case !ready(from):
		return from, apierror.Unavailable("%s is down: a move needs both hosts", hostname(from))
	case from.ID == to.ID:
		return from, apierror.Invalid("%s is both the source and the target", hostname(to))
	}
	return from, nil
}

// plan returns an error unless everything that uses the volumes can follow them.
func (v *view) plan(names []string, from, to string, users []user) (p plan, err error) {
	replicas, source := v.replicas(from, names), hostname(v.node(from))
	all := v.together(from, names)
	if err := v.accepts(v.node(to), from, all); err != nil {
		return p, err
	}

	if len(all) > len(names) {
		return p, apierror.Conflict("other volumes of %s would stay behind; move them together: minictl volume move --from %s %s %s",
			list(replicaNames(replicas)), source, words(all), hostname(v.node(to)))
	}

	var running []string
	for _, u := range users {
		switch {
		case u.Service == "" && u.Running:
			running = append(running, u.Name)
		case u.Service == "":
			p.Warnings = append(p.Warnings, fmt.Sprintf("container %s stays on %s, and can no longer write to the volume", u.Name, source))
		case u.Running && !slices.ContainsFunc(replicas, func(r object.Replica) bool { return r.Service == u.Service }):
			return p, apierror.Conflict("service %s uses it without being bound to it, and would not follow: "+
				"stop it with minictl service scale %[1]s=0", u.Service)
		}
	}
	if len(running) > 0 {
		return p, apierror.Conflict("containers outside services cannot follow it; first run on %s: minictl stop %s", source, words(running))
	}

	for _, r := range replicas {
		if s := v.services[r.Service]; s != nil && v.wanted(r) {
			p.add(r, s, source)
		}
	}
	return p, nil
}

func (p *plan) add(r object.Replica, s *object.Service, source string) {
	p.Replicas = append(p.Replicas, r)
	if grace := s.Spec.TaskTemplate.ContainerSpec.StopGracePeriod; grace != nil {
		p.Grace = max(p.Grace, *grace)
	}

	for _, m := range s.Mounts() {
		if m.Type == mount.TypeBind {
			p.Warnings = append(p.Warnings, fmt.Sprintf("%s also mounts %s of %s, which is not copied", r, m.Source, source))
		}
	}
}

// ties reports whether a binding keeps its replica on a node. That of a removed service will once it is redeployed.
func (v *view) ties(b *object.Binding, node string) bool {
	s := v.services[b.Service]
	if b.Node != node || s == nil {
		return b.Node == node && b.Global == ""
	}

	return slices.ContainsFunc(s.Mounts(), func(m mount.Mount) bool {
		fixed, _, template := strings.Cut(m.Source, "{{")
		return m.Source == b.Volume || template && strings.HasPrefix(b.Volume, fixed)
	})
}

// replicas returns the replicas that are bound to some volumes of a node.
func (v *view) replicas(node string, names []string) (replicas []object.Replica) {
	for _, b := range v.bindings {
		if slices.Contains(names, b.Volume) && v.ties(b, node) && !slices.Contains(replicas, b.Replica) {
			replicas = append(replicas, b.Replica)
		}
	}
	return replicas
}

// together returns the given volumes and all that must be on the same host, sorted.
func (v *view) together(node string, names []string) []string {
	all, replicas := slices.Clone(names), v.replicas(node, names)
	for _, b := range v.bindings {
		if slices.Contains(replicas, b.Replica) && v.ties(b, node) && !slices.Contains(all, b.Volume) {
			all = append(all, b.Volume)
		}
	}

	if len(all) > len(names) {
		return v.together(node, all)
	}
	slices.Sort(all)
	return all
}

// groups returns the volumes that tie replicas of existing services to a node, one group for each move.
func (v *view) groups(node string) (groups []api.BoundVolumes) {
	var seen []string
	for _, b := range v.bindings {
		if !v.ties(b, node) || b.Global != "" || v.services[b.Service] == nil || slices.Contains(seen, b.Volume) {
			continue
		}

		names := v.together(node, []string{b.Volume})
		seen = append(seen, names...)

		replicas := slices.DeleteFunc(v.replicas(node, names), func(r object.Replica) bool { return v.services[r.Service] == nil })
		g := api.BoundVolumes{Host: hostname(v.node(node)), Volumes: names, Replicas: replicaNames(replicas)}
		for _, n := range v.nodes {
			taken := slices.ContainsFunc(names, func(name string) bool { return v.has(n.ID, name) })
			if n.ID != node && !taken && v.accepts(n, node, names) == nil {
				g.Targets = append(g.Targets, hostname(n))
			}
		}
		groups = append(groups, g)
	}
	return groups
}
